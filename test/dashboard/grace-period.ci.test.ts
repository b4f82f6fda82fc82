/** How `query()` and the dashboard report a grace period. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { send, useHttpServer } from '../support/dashboard/http.js'
import { beginGracePeriod } from '../support/faults/grace-period.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { ACL_RULES } from '../support/servers/acl-rules.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { errorReplyCommand, startRewritingProxy } from '../support/servers/rewriting-proxy.js'
import { until } from '../support/util/until.js'

const PERIOD = { cause: 'restart', remainingMs: expect.any(Number) }
const PAUSED = { held: [], pending: [], gracePeriod: PERIOD }

const create = useLocksmiths()
const serve = useHttpServer()

describe('Redis', () => {
  const [redis, replica] = [useRedis(), useRedis({ shared: true })]
  const pause = (graceMs?: number) => beginGracePeriod({ url: redis.url }, () => redis.server.restart({ keepData: true }), graceMs)
  const readsRecord = (args: readonly string[]) => args.includes('__halocksmith:{0}:grace')

  test('the list and the details explain it until it ends', async () => {
    await pause(10_000)
    const url = `${await serve(createDashboard(create({ url: redis.url })))}/locks.json`
    const message = expect.stringMatching(/^New locks wait, because the server was restarted .* ends in \d+ s, at /)
    for (const query of ['', '?name=job']) expect((await send(url + query)).body.gracePeriod).toEqual({ ...PERIOD, message })

    await until(async () => !('gracePeriod' in (await send(url)).body), { timeoutMs: 30_000, intervalMs: 200 })
    expect(await create({ url: redis.url }).query()).toStrictEqual({ held: [], pending: [] })
  })

  test('a user who may not write reads it, and so does a client whose server has become a replica', async () => {
    await pause()
    await redis.command('ACL', 'SETUSER', 'reader', 'on', '>secret', ...ACL_RULES, '-@write')
    expect(await create({ url: redis.url.replace('//', '//reader:secret@') }).query({ prefix: 'job' })).toEqual(PAUSED)

    const demoted = create({ url: replica.url })
    await demoted.query()
    await redis.command('CONFIG', 'SET', 'repl-diskless-sync-delay', 0)
    await replica.command('REPLICAOF', redis.host, redis.port)
    await until(async () => (await replica.command('INFO', 'replication')).includes('master_link_status:up'), { timeoutMs: 30_000 })
    expect(await demoted.query()).toEqual(PAUSED)
  })

  test('a query succeeds if the server refuses to read it', async () => {
    await create({ url: redis.url }).acquire('job', { owner: 'run', ttlMs: 600_000 })
    await pause()
    const port = await startRewritingProxy(redis, (args) => (readsRecord(args) ? errorReplyCommand('NOPERM no access to a key') : args))
    const result = await create({ url: `redis://127.0.0.1:${port}` }).query()
    expect(result).toStrictEqual({ held: [expect.objectContaining({ name: 'job' })], pending: [] })
  })

  test('a listing reads it once, and queries by name, Web Locks and rate limiters do not', async () => {
    let reads = 0
    const port = await startRewritingProxy(redis, (args) => {
      if (readsRecord(args)) reads += 1
      return args
    })
    const locksmith = create({ url: `redis://127.0.0.1:${port}` })
    await locksmith.query({ name: 'job' })
    await locksmith.locks.query()
    await createRateLimiter(locksmith, 'api', { windowMs: 1_000, maxCalls: 1 }).status()
    expect(reads).toBe(0)

    await locksmith.query()
    expect(reads).toBe(1)
  })
})

describe('PostgreSQL', () => {
  const postgres = usePostgres()

  test('a role that may only select reads it, also on a standby, and no transaction is suspected', async () => {
    const database = await postgres.createDatabase()
    const postgresOptions = { postgres: { table: 'public.locks' } }
    // The tests run the server without fsync.
    await beginGracePeriod({ url: database.url(), ...postgresOptions }, () => postgres.server.stop().then(() => postgres.server.start()))
    const login = await database.createUser(['SELECT ON public.locks'])
    const reader = create({ url: database.url(login), ...postgresOptions })
    expect(await reader.query()).toEqual(PAUSED)

    const standby = await postgres.server.startReplica()
    onTestFinished(() => standby.dispose())
    expect(await create({ url: standby.url({ database: database.name, ...login }), ...postgresOptions }).query()).toEqual(PAUSED)

    const url = `${await serve(createDashboard(reader))}/locks.json`
    const { body } = await send(`${url}?name=job`)
    expect(body).toMatchObject({ gracePeriod: PERIOD, canGuard: true })
    expect(body).not.toHaveProperty('hint')
  })
})
