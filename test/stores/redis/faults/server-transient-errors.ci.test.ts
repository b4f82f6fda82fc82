import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { freePort } from '../../../../scripts/servers/redis-server.mjs'
import { CLIENT_KINDS, expectRejection, type FaultFixture, useFaultFixtures } from '../../../support/faults/fixture.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

/**
 * S6: the server replies with a transient error. Requests are retried until the wait or the lease ends, and the error includes the server's
 * code.
 */

const openFixture = useFaultFixtures()

interface TransientError {
  readonly code: string
  readonly args?: readonly string[]
  begin(fixture: FaultFixture): Promise<unknown>
  end(fixture: FaultFixture): Promise<unknown>
}

const setConfig = ({ redis }: FaultFixture, name: string, value: string | number) => redis.command('CONFIG', 'SET', name, value)
const becomeReplica = async ({ redis }: FaultFixture) => redis.command('REPLICAOF', '127.0.0.1', await freePort())
const becomePrimary = ({ redis }: FaultFixture) => redis.command('REPLICAOF', 'NO', 'ONE')

const TRANSIENT_ERRORS: readonly TransientError[] = [
  {
    code: 'BUSY',
    args: ['--lua-time-limit', '50'],
    async begin({ redis }) {
      const endless = (await redis.connect()).command('EVAL', 'while true do end', 0)
      endless.catch(() => {})
      await until(() => redis.command('PING').then(() => false, String))
    },
    end: ({ redis }) => redis.command('SCRIPT', 'KILL'),
  },
  { code: 'READONLY', begin: becomeReplica, end: becomePrimary },
  { code: 'MASTERDOWN', args: ['--replica-serve-stale-data', 'no'], begin: becomeReplica, end: becomePrimary },
  {
    code: 'NOREPLICAS',
    begin: (fixture) => setConfig(fixture, 'min-replicas-to-write', 1),
    end: (fixture) => setConfig(fixture, 'min-replicas-to-write', 0),
  },
  {
    code: 'MISCONF',
    async begin(fixture) {
      await setConfig(fixture, 'save', '3600 1')
      await setConfig(fixture, 'stop-writes-on-bgsave-error', 'yes')
      // A directory at the dump file's path makes the save fail.
      mkdirSync(join(fixture.server.dir, 'dump.rdb'), { recursive: true })
      await fixture.redis.command('BGSAVE')
      await fixture.eventually(async () =>
        expect(await fixture.redis.command('INFO', 'persistence')).toContain('rdb_last_bgsave_status:err'),
      )
    },
    end: (fixture) => setConfig(fixture, 'stop-writes-on-bgsave-error', 'no'),
  },
]

/** Waits until the server replies with the error code. */
const waitForError = (fixture: FaultFixture, { code }: TransientError) =>
  fixture.eventually(async () =>
    expect(await expectRejection(fixture.redis.command('EVAL', "return redis.call('SET', 'x', '')", 0))).toMatchObject({
      message: expect.stringContaining(code),
    }),
  )

for (const transientError of TRANSIENT_ERRORS) {
  const { code, args } = transientError

  test.concurrent.for(code === 'READONLY' ? CLIENT_KINDS : CLIENT_KINDS.slice(0, 1))(
    `${code}, %s: acquire rejects with the code, or waits until the error clears`,
    async (via, context) => {
      const fixture = await openFixture(context, { args })
      const locksmith = await fixture.createLocksmith({ via })
      await fixture.warmUp(locksmith)
      await transientError.begin(fixture)
      await waitForError(fixture, transientError)
      const longWait = locksmith.acquire(fixture.name, { waitMs: 15_000 })
      const shortWait = expectRejection(locksmith.acquire(fixture.name, { waitMs: 1_500 }))
      const singleAttempt = expectRejection(locksmith.tryAcquire(fixture.name))
      for (const error of [await settles(shortWait), await settles(singleAttempt)]) {
        expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
        expect(error.message).toContain(code)
      }
      await transientError.end(fixture)
      expect(await (await longWait).release()).toEqual({ released: true })
    },
  )

  test.concurrent(`${code} with a holder and a waiter: the lock returns to held, and can be released`, async (context) => {
    const fixture = await openFixture(context, { args })
    const [locksmith, other] = [await fixture.createLocksmith({ ttlMs: 12_000 }), await fixture.createLocksmith({ direct: true })]
    const lock = await locksmith.acquire(fixture.name)
    const { signal } = lock
    const waiting = other.acquire(fixture.name)
    await fixture.events.waitFor('waiting')
    await transientError.begin(fixture)
    const { message } = await fixture.events.waitFor('unknown')
    expect((message.error as Error).message).toContain(code)
    await transientError.end(fixture)
    await fixture.events.waitFor('held')
    expect(signal.aborted).toBe(false)
    await transientError.begin(fixture)
    const releasing = lock.release()
    await transientError.end(fixture)
    expect(await releasing).toEqual({ released: true })
    expect((await waiting).fencingToken).toBeGreaterThan(lock.fencingToken)
  })
}

/** With this delay and this much data, the server replies LOADING for twenty seconds, unless the delay is reset. */
const LOADS_SLOWLY = ['--key-load-delay', '14000', '--loading-process-events-interval-bytes', '1024']
const FILLER = Array.from({ length: 1_500 }, (_, i) => [`filler ${i}`, 'x'.repeat(1_000)]).flat()

test.concurrent.for(CLIENT_KINDS)(
  'LOADING, %s: acquire rejects with the code or waits, and a held lock stays held',
  async (via, context) => {
    const fixture = await openFixture(context, { args: ['--rdbcompression', 'no'] })
    const locksmith = await fixture.createLocksmith({ via, ttlMs: 20_000, graceMs: 1_000 })
    const lock = await locksmith.acquire(`held ${fixture.name}`)
    await fixture.redis.command('MSET', ...FILLER)
    const restarting = fixture.server.restart({ keepData: true, args: LOADS_SLOWLY })
    await until(async () => /LOADING/.test(String(await fixture.redis.command('DBSIZE').catch(String))))
    const longWait = locksmith.acquire(fixture.name, { waitMs: 15_000 })
    // Until the client has reconnected, the error can only say that the server did not respond.
    await fixture.eventually(async () => {
      const error = await expectRejection(locksmith.acquire(fixture.name, { waitMs: 500 }))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
      // ioredis does not report a connection until the server has finished loading.
      if (via !== 'ioredis 6') expect(error.message).toContain('LOADING')
    })
    await setConfig(fixture, 'key-load-delay', 0)
    expect(await (await longWait).release()).toEqual({ released: true })
    await restarting
    await lock.extend()
    expect(await lock.release()).toEqual({ released: true })
  },
)

test.concurrent.for(CLIENT_KINDS)('too many clients, %s: acquire rejects with the cause, or waits', async (via, context) => {
  const fixture = await openFixture(context, {})
  const locksmith = await fixture.createLocksmith({ via, waits: false, direct: true })
  if (via !== 'our own connection') await fixture.warmUp(locksmith)
  // The harness uses the only allowed connection.
  await setConfig(fixture, 'maxclients', 1)
  await fixture.redis.killClients()
  const longWait = locksmith.acquire(fixture.name, { waitMs: 15_000 })
  const error = await settles(expectRejection(locksmith.acquire(fixture.name, { waitMs: 2_500 })))
  expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: fixture.name })
  // ioredis does not expose this error.
  if (via !== 'ioredis 6') expect(error.message).toContain('max number of clients')
  await setConfig(fixture, 'maxclients', 1_000)
  expect(await (await longWait).release()).toEqual({ released: true })
})
