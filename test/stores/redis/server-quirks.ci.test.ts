import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { getRejection, useLocksmiths, waitForWaiters } from '../../support/locksmiths.js'
import { stopPolling } from '../../support/processes/polling.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useRedis } from '../../support/servers/redis.js'
import { type CommandRewrite, errorReplyCommand, startRewritingProxy, withPrologue } from '../../support/servers/rewriting-proxy.js'
import { settles } from '../../support/util/settles.js'

/** Servers other than a plain, recent Redis: they restrict script calls or word their errors differently. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

/** Dragonfly's default behavior. */
const REJECTS_UNDECLARED_KEYS = withPrologue(`
local declared, keyless = {}, { TIME = true, PUBLISH = true, PUBSUB = true, INFO = true, LASTSAVE = true }
for _, key in ipairs(KEYS) do declared[key] = true end
local function refused(name, ...)
  for i = 1, keyless[name] and 0 or name == 'EXISTS' and select('#', ...) or 1 do
    local key = select(i, ...)
    if not declared[key] then return { err = 'ERR script tried accessing undeclared key, key: ' .. key } end
  end
end
local redis = {
  sha1hex = real.sha1hex, error_reply = real.error_reply,
  call = function(...)
    local no = refused(...)
    if no then error(no) end
    return real.call(...)
  end,
  pcall = function(...) return refused(...) or real.pcall(...) end,
}`)

/** A proxy in front of a Redis Cluster. */
const REJECTS_SEVERAL_NAMES: CommandRewrite = (args) => {
  const keys = /^EVAL/.test(args[0] ?? '') ? args.slice(3, 3 + Number(args[2])) : []
  const tags = new Set(keys.map((key) => key.replace(/^.*\{|\}.*$/g, '')))
  return tags.size > 1 ? errorReplyCommand("CROSSSLOT Keys in request don't hash to the same slot") : args
}

const HAS_NO_EVALSHA: CommandRewrite = (args) => (args[0] === 'EVALSHA' ? errorReplyCommand("ERR unknown command 'EVALSHA'") : args)

async function optionsFor(change: CommandRewrite): Promise<LocksmithOptions> {
  return { nodes: [await startRewritingProxy(redis, change)] }
}

/** Asserts that a release wakes the waiter without polling. */
async function expectWaiterWoken(holder: Locksmith, waiter: Locksmith, name: string) {
  await stopPolling()
  const lock = await holder.acquire(name)
  const next = waiter.acquire(name)
  await waitForWaiters(holder, name)
  await lock.release()
  await (await settles(next)).release()
}

test('the setnx protocol, which the v2 API uses, works without the key of halocksmith 2 if all keys must be declared', async () => {
  const options = { ...(await optionsFor(REJECTS_UNDECLARED_KEYS)), protocol: 'setnx' as const }
  await expectWaiterWoken(makeLocksmith(options), makeLocksmith(options), 'k')
})

describe.each([
  ['undeclared keys', REJECTS_UNDECLARED_KEYS],
  ['several names in one call', REJECTS_SEVERAL_NAMES],
  ['EVALSHA', HAS_NO_EVALSHA],
])('a server that rejects %s', (_, change) => {
  test('supports every lock operation', async () => {
    const options = await optionsFor(change)
    const [a, b] = [makeLocksmith(options), makeLocksmith(options)]
    const names = Array.from({ length: 20 }, (_, i) => `name ${i}`)
    const locks = await Promise.all(names.map((name) => a.acquire(name)))
    expect(await Promise.all(names.map((name) => b.tryAcquire(name)))).toEqual(names.map(() => null))
    expect((await b.query()).held).toHaveLength(20)
    await Promise.all(locks.map((lock) => lock.extend()))
    expect(await Promise.all(locks.map((lock) => lock.release()))).toEqual(names.map(() => ({ released: true })))
    const permits = a.semaphore('permits', 2)
    await (await permits.acquire()).release()
    await a.acquire('forced')
    expect(await b.forceRelease('forced')).toBe(1)
  })

  test('wakes waiters, whichever locksmith releases', async () => {
    const options = await optionsFor(change)
    const [a, b] = [makeLocksmith(options), makeLocksmith(options)]
    // Another locksmith has just used the name, so the following requests take the shortest path.
    await (await makeLocksmith().acquire('k')).release()
    await expectWaiterWoken(a, b, 'k')
    await expectWaiterWoken(b, a, 'k')
  })
})

test('a quorum of servers that reject undeclared keys wakes waiters', async ({ skip }) => {
  const { servers, createLocksmith: createQuorumLocksmith } = await startQuorumServers(3, skip)
  const ports = await Promise.all(servers.map((server) => startRewritingProxy(server, REJECTS_UNDECLARED_KEYS)))
  const nodes = ports.map((port) => `127.0.0.1:${port}`)
  const [a, b] = [createQuorumLocksmith({ nodes }), createQuorumLocksmith({ nodes })]
  await expectWaiterWoken(a, b, 'k')
})

/** Before Redis 7, a script error is a string that includes the source location. */
const REDIS_6 = withPrologue(`
local redis = setmetatable({
  call = function(...)
    local reply = real.pcall(...)
    if type(reply) == 'table' and reply.err then error('@user_script: 81: -' .. reply.err, 0) end
    return reply
  end,
}, { __index = real })`)

test('waits out a short failover on Redis 6', async () => {
  const locksmith = createLocksmith({ ...(await optionsFor(REDIS_6)), ttlMs: 6_000 })
  const lock = await locksmith.acquire('held')
  await redis.command('REPLICAOF', '127.0.0.1', 1)
  const waiting = locksmith.acquire('k', { waitMs: 15_000 })
  expect(await getRejection(locksmith.tryAcquire('k'))).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    message: expect.stringMatching(/: READONLY/),
  })
  const released = lock.release()
  await redis.command('REPLICAOF', 'NO', 'ONE')
  await (await waiting).release()
  expect(await released).toEqual({ released: true })
  await locksmith.close()
})
