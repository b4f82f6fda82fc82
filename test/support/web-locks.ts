import type { WebLock, WebLockManager, WebLockOptions } from '../../src/index.js'

/** A request whose callback runs until `end()` is called. */
export interface PendingWebLock {
  /** Resolves to the callback's argument when the callback starts. */
  readonly granted: Promise<WebLock | null>
  /** Ends the callback. */
  end(value?: unknown): void
  /** The request's promise. It need not be awaited. */
  readonly done: Promise<unknown>
}

export function startRequest(locks: WebLockManager, name: string, options: WebLockOptions = {}): PendingWebLock {
  let end: PendingWebLock['end'] = () => {}
  const ended = new Promise<unknown>((resolve) => {
    end = resolve
  })
  let done: Promise<unknown> = ended
  const granted = new Promise<WebLock | null>((resolve) => {
    done = locks.request(name, options, (lock) => {
      resolve(lock)
      return ended
    })
  })
  done.catch(() => undefined)
  return { granted, end, done }
}

/** Returns the modes of a lock's holders and waiters. */
export async function getModes(locks: WebLockManager, name: string): Promise<{ held: string[]; pending: string[] }> {
  const { held, pending } = await locks.query()
  const modes = (entries: typeof held) => entries.filter((entry) => entry.name === name).map(({ mode }) => mode)
  return { held: modes(held), pending: modes(pending) }
}
