import type { Change, Ended, Engine, Listener, Present } from '../../../src/store/documents/engine.js'
import type { StoreFilter } from '../../../src/store/store.js'
import type { Clock } from '../../../src/util/clock.js'

/** When a test's clock begins, by the engine's time. */
const SINCE_MS = 1_700_000_000_000

/** Keeps texts in this process. Whoever listens no more has ended, as if each session were a process. */
export class MemoryEngine implements Engine {
  readonly knowsDeath: boolean = true
  readonly isSteady = false
  /** By how much its date is wrong. */
  aheadMs = 0
  readonly canWake = true
  readonly behindMs = 0
  readonly problem = undefined
  readonly texts = new Map<string, string>()
  private readonly listeners = new Map<string, Listener>()

  constructor(
    private readonly clock: Clock,
    private readonly ended: Ended,
  ) {}

  momentOf(timeMs: number): number {
    return timeMs - SINCE_MS - this.aheadMs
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
    const texts = [...this.texts].map(([one, text]) => ({ name: one, text }))
    const isListening = (session: string) => this.listeners.has(session)
    const found = texts.filter((one) => (name === undefined ? one.name.startsWith(prefix) : one.name === name))
    return { nowMs: this.nowMs, texts: found, isListening }
  }

  async listen(session: string, listener: Listener): Promise<() => Promise<void>> {
    this.listeners.set(session, listener)
    return async () => {
      if (this.listeners.delete(session)) await this.ended([session], true)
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
    return SINCE_MS + this.aheadMs + this.clock.now()
  }
}
