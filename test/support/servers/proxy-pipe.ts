/** One direction of a proxied connection. It delivers bytes in order, and a test can throttle, delay or hold them. */

/** Number of writes per second when throttled. */
const SLICES_PER_SECOND = 50

interface Entry {
  bytes: Buffer
  readonly dueAt: number
  /** Marks the end of the stream: called instead of writing when the entry is due. */
  readonly atEnd?: () => void
  started: boolean
}

export class ProxyPipe {
  /** The delay applied to bytes pushed from now on. */
  delayMs = 0
  bytesPerSecond = Number.POSITIVE_INFINITY
  #queue: Entry[] = []
  #held = false
  /** When throttled, the time at which the last write has been transmitted. */
  #busyUntilMs = 0
  #timer: NodeJS.Timeout | undefined

  constructor(private readonly write: (bytes: Buffer) => void) {}

  push(bytes: Buffer): void {
    this.add({ bytes, dueAt: performance.now() + this.delayMs, started: false })
  }

  /** Calls `atEnd` after all earlier bytes have been written. */
  end(atEnd: () => void): void {
    this.add({ bytes: Buffer.alloc(0), dueAt: performance.now() + this.delayMs, atEnd, started: false })
  }

  /** Buffers all bytes until {@link release} is called. */
  hold(): void {
    this.#held = true
    clearTimeout(this.#timer)
  }

  release(): void {
    this.#held = false
    this.flush()
  }

  /** Drops the buffered writes, except for one that is partly written. Returns the number of writes dropped. */
  discard(): number {
    const kept = this.#queue.filter((entry) => entry.started || entry.atEnd)
    const discarded = this.#queue.length - kept.length
    this.#queue = kept
    return discarded
  }

  stop(): void {
    this.#queue = []
    this.hold()
  }

  private add(entry: Entry): void {
    this.#queue.push(entry)
    if (this.#queue.length === 1) this.flush()
  }

  private flush(): void {
    clearTimeout(this.#timer)
    while (!this.#held) {
      const entry = this.#queue[0]
      if (!entry) return
      const now = performance.now()
      const waitMs = Math.max(entry.dueAt, this.#busyUntilMs) - now
      if (waitMs > 0) {
        this.#timer = setTimeout(() => this.flush(), Math.ceil(waitMs))
        return
      }
      this.send(entry, now)
    }
  }

  private send(entry: Entry, now: number): void {
    const maxBytes = Math.max(1, Math.floor(this.bytesPerSecond / SLICES_PER_SECOND))
    const slice = entry.bytes.subarray(0, maxBytes)
    entry.bytes = entry.bytes.subarray(slice.length)
    entry.started = true
    if (entry.bytes.length === 0) this.#queue.shift()
    this.#busyUntilMs = now + (slice.length / this.bytesPerSecond) * 1_000
    if (slice.length > 0) this.write(slice)
    entry.atEnd?.()
  }
}
