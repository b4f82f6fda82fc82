import halocksmith = require('halocksmith')
import clients = require('halocksmith/clients')
import dashboards = require('halocksmith/dashboard')
import fencing = require('halocksmith/fence')
import memory = require('halocksmith/memory')
import testing = require('halocksmith/testing')

const lock: halocksmith.LockFunction = halocksmith({ timeout: 120 })

lock('key', (err, release) => {
  const error: Error | null = err
  if (!release) throw error
  const token: number = release.fencingToken
  const lost: boolean = release.signal.aborted
  release()
  release((err) => console.log(err?.message, token, lost))
})
lock((err) => console.log(err))
lock('key', (err, release) => {
  if (err) return
  release()
})
lock('key', (err: Error | null, release?: halocksmith.Release) => console.log(err, release?.fencingToken))
lock('key', (err: Error | null, release: halocksmith.Release) => console.log(err, release.fencingToken))
lock('key', (err: any, release: any) => console.log(err, release))

export async function promises(): Promise<void> {
  const release: halocksmith.Release = await lock('key')
  await release()
  await lock.close()
}

export const accepted: halocksmith.LockFunction[] = [
  halocksmith(),
  halocksmith(6379),
  halocksmith('127.0.0.1:6379'),
  halocksmith(['a:1', 6380, { host: 'b' }]),
  halocksmith(['a:1', 'b:1'] as const),
  halocksmith({ nodes: ['a:1'], prefix: 'p', retries: 3, retryTimeout: 100, redisClient: {}, tls: {} }),
]

// Every export is a property of the function, and the types are in a namespace of the same name.
const locksmith: halocksmith.Locksmith = halocksmith.createLocksmith({ ttlMs: 1000 })
const options: halocksmith.AcquireOptions = { waitMs: 0, priority: 1 }
export const held: Promise<halocksmith.HeldLock | null> = locksmith.tryAcquire('key', options)
export const isTimeout = (error: unknown): error is halocksmith.LockTimeoutError => error instanceof halocksmith.LockTimeoutError
export class MyError extends halocksmith.LockLostError {}

// @ts-expect-error `timeout` is a number of seconds, not a string
halocksmith({ timeout: '120' })
// @ts-expect-error there is no such export
halocksmith.createLocksmiths

export const paths = [typeof clients, typeof dashboards, typeof fencing, typeof memory, typeof testing]
