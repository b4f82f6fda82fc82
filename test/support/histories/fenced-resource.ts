import type { WriteRecord } from './history.js'
import type { HistoryFile } from './history-file.js'

/**
 * A shared resource that rejects a write whose fencing token is lower than one it has already seen. It lives in the test process, is
 * independent of Redis, and records every attempted write.
 */
export class FencedResource {
  readonly #maxTokens = new Map<string, number>()

  constructor(private readonly history: Pick<HistoryFile, 'record'>) {}

  /** Returns whether the write was accepted. */
  write({ name, holder, fencingToken }: Pick<WriteRecord, 'name' | 'holder' | 'fencingToken'>): boolean {
    const accepted = fencingToken >= (this.#maxTokens.get(name) ?? 0)
    if (accepted) this.#maxTokens.set(name, fencingToken)
    this.history.record('write', { name, holder, fencingToken, accepted })
    return accepted
  }
}
