/// <reference lib="dom" />
// Code written and typed for `navigator.locks`. Only this program needs the DOM reference; the package's types do not.
import { createLocksmith, type WebLockManager } from 'halocksmith'

const locksmith = createLocksmith()
const locks: LockManager = locksmith.locks

async function save(manager: LockManager, text: string): Promise<number> {
  const options: LockOptions = { mode: 'shared', signal: AbortSignal.timeout(1_000) }
  await manager.request('document', options, async (lock) => console.log(lock?.name, lock?.mode))
  const { held = [], pending = [] }: LockManagerSnapshot = await manager.query()
  const infos: LockInfo[] = [...held, ...pending]
  return manager.request('document', async () => text.length + infos.length)
}

export const saved: Promise<number>[] = [save(locks, 'a'), save(locksmith.locks, 'b')]

// `locksmith.locks` can replace `navigator.locks` in browser code.
const page: { locks: LockManager } = typeof navigator === 'undefined' ? locksmith : navigator
export const value: Promise<string> = page.locks.request('a', { ifAvailable: true }, (lock) => (lock === null ? 'busy' : 'mine'))

// `request()` resolves to the callback's return value, whether the callback is synchronous or async.
const webLocks: WebLockManager = locksmith.locks
export const numbers: Promise<number>[] = [
  webLocks.request('a', () => 1),
  webLocks.request('a', async () => 1),
  webLocks.request('a', { steal: true }, async (lock) => lock?.fencingToken ?? 0),
]
