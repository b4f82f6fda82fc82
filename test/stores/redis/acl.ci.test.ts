import { createRequire } from 'node:module'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { connectNodeRedis } from '../../support/clients/libraries.js'
import { getRejection, waitForWaiters } from '../../support/locksmiths.js'
import { withModeOptions } from '../../support/mode.mjs'
import { ACL_RULES, COMMAND_PERMISSIONS, getDenials, getExtraPermissions, isPattern } from '../../support/servers/acl-rules.js'
import { useRedis } from '../../support/servers/redis.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

/** The ACL user in docs/redis-acl.md: every feature works with exactly these permissions, and every permission is needed. */

const PASSWORD = 'a secret of this test'

const redis = useRedis({ args: ['--acllog-max-len', '10000'] })

/** Creates the ACL user with a unique name and key prefix. */
async function addUser(
  name: string,
  permissions: readonly string[],
  patterns: readonly string[] = ACL_RULES.filter(isPattern),
): Promise<LocksmithOptions> {
  const rules = patterns.map((rule) => rule.replace('__halocksmith:', `${name}:`))
  await redis.command('ACL', 'SETUSER', name, 'reset', 'on', `>${PASSWORD}`, ...rules, ...permissions)
  return { redis: { username: name, password: PASSWORD }, prefix: `${name}:`, nodes: [redis.port] }
}

/** Returns the commands, keys and channels that ACL LOG lists as denied for the user. */
async function listDenials(name: string): Promise<string[]> {
  return getDenials(await redis.command('ACL', 'LOG', '10000'), name)
}

/** Suppresses the unhandled rejection of a promise that is awaited later, or never if an earlier step fails. */
function awaitLater<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {})
  return promise
}

/** One scenario per kind of operation. A failing scenario does not stop the others. */
const SCENARIOS: Record<string, (a: Locksmith, b: Locksmith, prefix: string) => Promise<unknown>> = {
  'acquire and release after the script cache was flushed': async (a) => {
    await redis.command('SCRIPT', 'FLUSH')
    for (let i = 0; i < 2; i++) await (await a.acquire('plain')).release()
  },
  'wait and be notified': async (a, b) => {
    const lock = await a.acquire('wait')
    const waiting = [awaitLater(b.acquire('wait')), awaitLater(a.acquire('wait', { priority: 1, ttlMs: 5_000 }))]
    await waitForWaiters(a, 'wait', 2)
    await lock.release()
    for (const next of waiting.toReversed()) await (await next).release()
  },
  'acquire after the holder crashed': async (a, b) => {
    await a.acquire('crash', { ttlMs: 50, autoExtend: false })
    await (await b.acquire('crash')).release()
  },
  'extend, minHoldMs and restore': async (a, b) => {
    const lock = await a.acquire('keep', { ttlMs: 5_000, minHoldMs: 10 })
    await lock.extend()
    await lock.release()
    const next = await b.acquire('keep')
    const other = await a.restore(next.serialize())
    await other.release()
  },
  'several permits, and waiters that need more than are free': async (a, b) => {
    const semaphore = (locksmith: Locksmith) => locksmith.semaphore('permits', 3)
    const lock = await semaphore(a).acquire({ permits: 2 })
    const second = awaitLater(semaphore(b).acquire({ permits: 2 }))
    await waitForWaiters(a, 'permits')
    const third = awaitLater(semaphore(a).acquire({ permits: 3, ttlMs: 60_000 }))
    await waitForWaiters(a, 'permits', 2)
    await lock.release()
    for (const next of [second, third]) await (await next).release()
  },
  'shared and semaphore waiters on a name that neither holds': async (a, b) => {
    const lock = await a.acquire('limits')
    const second = awaitLater(b.semaphore('limits', 2).acquire())
    await waitForWaiters(a, 'limits')
    const third = await getRejection(a.readWriteLock('limits').read.acquire())
    if (third.code !== 'LOCK_CONFLICT') throw third
    await lock.release()
    await (await second).release()
  },
  'leases of different lengths': async (a, b) => {
    const { read } = a.readWriteLock('read')
    const locks = [await read.acquire({ ttlMs: 60_000 }), await b.readWriteLock('read').read.acquire({ ttlMs: 1_000 })]
    for (const lock of locks) await lock.release()
    await (await b.readWriteLock('read').write.acquire()).release()
  },
  'abort a wait': async (a, b) => {
    const lock = await a.acquire('abort')
    const abort = new AbortController()
    const waiting = awaitLater(getRejection(b.acquire('abort', { signal: abort.signal })))
    await waitForWaiters(a, 'abort')
    abort.abort()
    await waiting
    await lock.release()
  },
  'keep waiting after the key was deleted': async (a, b, prefix) => {
    await a.acquire('deleted')
    // A short lease makes the waiter poll again soon.
    const waiting = awaitLater(b.acquire('deleted', { ttlMs: 400 }))
    await waitForWaiters(a, 'deleted')
    await redis.command('DEL', `${prefix}{deleted}`)
    await (await waiting).release()
  },
  'once with several callers, a cached result, and forget': async (a, b) => {
    let finish = () => {}
    const first = awaitLater(a.once('once', { keepMs: 60_000 }, () => new Promise<string>((resolve) => (finish = () => resolve('result')))))
    await until(async () => (await a.query({ name: 'once' })).held.length === 1, { timeoutMs: 20_000 })
    const others = [awaitLater(b.once('once', () => 'never')), awaitLater(b.acquire('once'))] as const
    await waitForWaiters(b, 'once', 2)
    finish()
    const results = [await first, await others[0], await a.once('once', () => 'never')]
    await (await others[1]).release()
    const forgotten = [await a.forget('once'), await a.forget('once')]
    if (`${[...results, ...forgotten]}` !== 'result,result,result,true,false')
      throw new Error(`unexpected results: ${results}, ${forgotten}`)
  },
  'steal while another claim waits': async (a, b) => {
    const lock = await a.acquire('steal')
    const waiting = awaitLater(a.acquire('steal'))
    await waitForWaiters(a, 'steal')
    await b.locks.request('steal', { steal: true }, () => undefined)
    await (await waiting).release()
    await lock.release()
  },
  downgrade: async (a, b) => {
    const lock = await a.acquire('downgrade')
    const reader = awaitLater(b.readWriteLock('downgrade').read.acquire())
    await waitForWaiters(a, 'downgrade')
    await lock.downgrade()
    await (await reader).release()
    await lock.release()
  },
  'query and force-release': async (a, b) => {
    const lock = await a.acquire('force')
    await a.query()
    await b.forceRelease('force')
    await lock.release()
  },
  'report conflicting keys': async (a, _, prefix) => {
    await redis.command('SET', `${prefix}{other}`, 'x')
    const error = await getRejection(a.acquire('other'))
    if (!error.message.includes('holds a string, but a lock needs')) throw error
    await redis.command('SET', `${prefix}2013`, '1')
    const old = await getRejection(a.acquire('2013'))
    if (old.code !== 'LOCK_CONFLICT') throw old
  },
}

/** Runs all scenarios, or as many as possible until `stop` resolves, and returns their errors. */
async function runScenarios(options: LocksmithOptions, stop: Promise<unknown> = new Promise(() => {})): Promise<unknown[]> {
  const failures: unknown[] = []
  let done = false
  void stop.then(() => {
    done = true
  })
  for (const scenario of Object.values(SCENARIOS)) {
    if (done) break
    const [a, b] = [0, 0].map(() => createLocksmith(withModeOptions({ waitMs: 20_000, ...options }))) as [Locksmith, Locksmith]
    const running = scenario(a, b, options.prefix as string).catch((error) => void failures.push(error))
    await Promise.race([running, stop])
    await Promise.all([a.close(), b.close()])
    await running
  }
  return failures
}

test('the guide lists the ACL rules', () => {
  expect(ACL_RULES.slice(0, 5)).toEqual(['resetkeys', '~__halocksmith:*', 'resetchannels', '&__halocksmith:*', '-@all'])
  expect(COMMAND_PERMISSIONS.length).toBeGreaterThan(20)
})

test('every scenario succeeds with exactly these permissions, and nothing is denied', async () => {
  const options = await addUser('exact', COMMAND_PERMISSIONS)
  expect(await runScenarios(options)).toEqual([])
  expect(await listDenials('exact')).toEqual([])
})

/**
 * Returns the ACL rules whose removal causes no denial. The rules are tested concurrently, because the scenarios mostly wait for something
 * that never happens.
 */
async function findUnneededRules(rules: readonly string[]): Promise<string[]> {
  const needed = await Promise.all(
    rules.map(async (rule, index) => {
      const name = `without${index}`
      const isOtherRule = (candidate: string) => candidate !== rule
      const options = await addUser(name, COMMAND_PERMISSIONS.filter(isOtherRule), ACL_RULES.filter(isPattern).filter(isOtherRule))
      const wasDenied = async () => {
        const denied = await listDenials(name)
        return isPattern(rule) ? denied.some((object) => object.startsWith(`${name}:`)) : denied.includes(rule.slice(1))
      }
      const firstDenial = until(wasDenied, { timeoutMs: 40_000, intervalMs: 100 })
      // If nothing is denied, the polling times out after the scenarios have finished.
      firstDenial.catch(() => {})
      await runScenarios(options, firstDenial)
      return wasDenied()
    }),
  )
  return rules.filter((_, index) => !needed[index])
}

test('every permission and every pattern is needed', { timeout: 60_000 }, async () => {
  expect(await findUnneededRules([...COMMAND_PERMISSIONS, ...ACL_RULES.filter((rule) => /^[~&]/.test(rule))])).toEqual([])
})

describe('additional permissions', () => {
  test.each([
    ['redis 6', ['+client|setinfo'], (login: object) => connectNodeRedis('redis-6', { socket: { port: redis.port }, ...login })],
    ['ioredis 6', ['+info'], async (login: object) => ioredis(login)],
  ] as const)('for an external client: %s', async (library, extras, connect) => {
    const name = `by-${library.replace(' ', '')}`
    // Redis before 7.2 does not support all of these subcommands.
    const supported = (await Promise.all(extras.map(ifSupported))).filter((permission) => permission !== undefined)
    const { redis: login, prefix } = await addUser(name, [...COMMAND_PERMISSIONS, ...supported])
    const client = await connect(login as object)
    try {
      expect(await runScenarios({ client, prefix })).toEqual([])
      expect(await listDenials(name)).toEqual([])
    } finally {
      client.disconnect()
    }
  })

  test('for the halocksmith 2 protocol: SET', async () => {
    const run = async (options: LocksmithOptions) => {
      const locksmith = createLocksmith(withModeOptions({ ...options, protocol: 'setnx' as const }))
      try {
        const lock = await locksmith.acquire('a')
        await lock.extend()
        await lock.release()
      } finally {
        await locksmith.close()
      }
    }
    await run(await addUser('old', [...COMMAND_PERMISSIONS, ...getExtraPermissions('`protocol')]))
    expect(await listDenials('old')).toEqual([])
    expect(getExtraPermissions('`protocol')).toEqual(['+set'])
    expect(await getRejection(run(await addUser('old-without-set', COMMAND_PERMISSIONS)))).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  })
})

describe('replica acknowledgment', () => {
  const servers = useReplicaSet({ replicas: 1 })

  test('needs the WAIT permission', async () => {
    // Wait for the primary: a server that is slow to report its role is not recognized as one.
    const primary = await servers.set.whenPrimary()
    const rules = ACL_RULES.filter(isPattern)
    for (const [user, permissions] of [
      ['with', [...COMMAND_PERMISSIONS, ...getExtraPermissions('`minReplicas')]],
      ['without', COMMAND_PERMISSIONS],
    ] as const) {
      await primary.command('ACL', 'SETUSER', user, 'reset', 'on', `>${PASSWORD}`, ...rules, ...permissions)
    }
    const open = (username: string) =>
      createLocksmith(withModeOptions({ nodes: [primary.port], minReplicas: 1, redis: { username, password: PASSWORD } }))
    const [allowed, denied] = [open('with'), open('without')]
    await (await allowed.acquire('a')).release()
    expect(await getRejection(denied.acquire('a'))).toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      message: expect.stringMatching(/NOPERM.*\bwait\b/),
    })
    // The unacknowledged grant was released long before its lease would expire.
    await (await allowed.acquire('a', { waitMs: 10_000 })).release()
    await Promise.all([allowed.close(), denied.close()])
  })
})

function ioredis(login: { username?: string; password?: string }) {
  const { Redis } = createRequire(import.meta.url)('ioredis-6')
  return new Redis({ port: redis.port, host: '127.0.0.1', ...login })
}

async function ifSupported(permission: string): Promise<string | undefined> {
  return redis.command('ACL', 'SETUSER', 'probe', permission).then(
    () => permission,
    () => undefined,
  )
}
