import type { Change, Ended, Engine, Listener, Present } from '../../../src/store/documents/engine.js'
import type { StoreFilter } from '../../../src/store/store.js'
import type { Clock } from '../../../src/util/clock.js'

/** The backend's time when the test's clock reads 0. */
const EPOCH_MS = 1_700_000_000_000

/** Keeps documents in memory. A session that unsubscribes counts as an exited process. */
export class MemoryEngine implements Engine {
  readonly knowsDeath: boolean = true
  readonly isSteady = false
  /** The skew of the backend's clock. */
  aheadMs = 0
  readonly canWake = true
  readonly behindMs = 0
  readonly problem = undefined
  readonly texts = new Map<string, string>()
  private readonly listeners = new Map<string, Listener>()

  constructor(
    private readonly clock: Clock,
    private readonly onSessionsEnded: Ended,
  ) {}

  momentOf(timeMs: number): number {
    return timeMs - EPOCH_MS - this.aheadMs
  }

  async change<Result>(name: string, step: (present: Present) => Change<Result>): Promise<Result> {
    const isListening = (session: string) => this.listeners.has(session)
    const { result, text, messages } = step({ text: this.texts.get(name), nowMs: this.nowMs, isListening })
    if (text === null) this.texts.delete(name)
    else if (text !== undefined) this.texts.set(name, text)
    for (const message of messages) void Promise.resolve().then(() => this.listeners.get(message.session)?.heard(message.text))
    return result
  }

  async list({ name, prefix = '' }: StoreFilter) {
    const documents = [...this.texts].map(([key, text]) => ({ name: key, text }))
    const isListening = (session: string) => this.listeners.has(session)
    const matching = documents.filter((entry) => (name === undefined ? entry.name.startsWith(prefix) : entry.name === name))
    return { nowMs: this.nowMs, texts: matching, isListening }
  }

  async listen(session: string, listener: Listener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    return async () => {
      if (this.listeners.delete(session)) await this.onSessionsEnded([session], true)
    }
  }

  watch(): void {}

  async haveEnded(): Promise<boolean> {
    return false
  }

  async close(): Promise<void> {
    this.listeners.clear()
  }

  private get nowMs(): number {
    return EPOCH_MS + this.aheadMs + this.clock.now()
  }
}
