import type {
  BackendListener,
  DocumentBackend,
  DocumentSnapshot,
  DocumentUpdate,
  LockDocument,
  OperationBatch,
  SessionExitHandler,
} from '../../../src/store/engine/documents/backend.js'
import type { StoreFilter } from '../../../src/store/store.js'
import type { Clock } from '../../../src/util/time/clock.js'

/** The backend's time when the test's clock reads 0. */
const EPOCH_MS = 1_700_000_000_000

/** Keeps documents in memory. A session that unsubscribes counts as an exited process. */
export class MemoryBackend implements DocumentBackend {
  readonly exits: DocumentBackend['exits'] = { watch() {}, check: async () => false }
  hasMonotonicClock = false
  /** The skew of the backend's clock. */
  aheadMs = 0
  readonly deliversMessages = true
  readonly lastError = undefined
  readonly documents = new Map<string, LockDocument>()
  private readonly listeners = new Map<string, BackendListener>()

  constructor(
    private readonly clock: Clock,
    private readonly onSessionsEnded: SessionExitHandler,
  ) {}

  toLocalTime(timeMs: number): number {
    return timeMs - EPOCH_MS - this.aheadMs
  }

  async update<Result>(
    name: string,
    step: (present: DocumentSnapshot) => DocumentUpdate<Result>,
    _batch?: OperationBatch,
  ): Promise<Result> {
    const isListening = (session: string) => this.listeners.has(session)
    const { result, document, messages } = step({ document: this.documents.get(name), nowMs: this.nowMs, isListening })
    if (document === null) this.documents.delete(name)
    else if (document !== undefined) this.documents.set(name, document)
    for (const message of messages) void Promise.resolve().then(() => this.listeners.get(message.session)?.onMessage(message.payload))
    return result
  }

  async list({ name, prefix = '' }: StoreFilter) {
    const documents = [...this.documents].map(([key, document]) => ({ name: key, document }))
    const isListening = (session: string) => this.listeners.has(session)
    const matching = documents.filter((entry) => (name === undefined ? entry.name.startsWith(prefix) : entry.name === name))
    return { nowMs: this.nowMs, entries: matching, isListening }
  }

  async listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    return async () => {
      if (this.listeners.delete(session)) await this.onSessionsEnded([session], true)
    }
  }

  async close(): Promise<void> {
    this.listeners.clear()
  }

  private get nowMs(): number {
    return EPOCH_MS + this.aheadMs + this.clock.now()
  }
}
