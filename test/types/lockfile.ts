import { check, getHolderSync, type Holder, type LockOptions, lock, lockSync } from 'halocksmith/lockfile'

const options: LockOptions = { stale: 5_000, retries: { retries: 3, randomize: true }, onCompromised: (error) => error.message }

export async function useLockfile(): Promise<Holder | null> {
  // The type that proper-lockfile declares.
  const plain: () => Promise<void> = await lock('a', options)
  await plain()
  await using release = await lock('a', { waitMs: 100, metadata: { port: 80 } })
  using releaseSync = lockSync('b', { signal: release.signal })
  releaseSync.setMetadata(await check('c'))
  // @ts-expect-error
  lockSync('b', { wait: 100 })
  return getHolderSync('b')
}
