import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith, type LocksmithOptions } from '../../../src/index.js'
import { errorOf, useLocksmiths, waitersOf } from '../../support/locksmiths.js'
import { stopPolling } from '../../support/processes/polling.js'
import { type Change, refusal, startChangedServer, withPrologue } from '../../support/servers/changed-server.js'
import { startIndependents } from '../../support/servers/independents.js'
import { useRedis } from '../../support/servers/redis.js'
import { settles } from '../../support/util/settles.js'

/** Servers that are no plain, recent Redis: those that ask more of a call, and those that word their refusals otherwise. */

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)

/** Dragonfly, as it is by default. */
const REFUSES_UNDECLARED_KEYS = withPrologue(`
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

/** A proxy that hides a Cluster. */
const REFUSES_SEVERAL_NAMES: Change = (args) => {
  const keys = /^EVAL/.test(args[0] ?? '') ? args.slice(3, 3 + Number(args[2])) : []
  const tags = new Set(keys.map((key) => key.replace(/^.*\{|\}.*$/g, '')))
  return tags.size > 1 ? refusal("CROSSSLOT Keys in request don't hash to the same slot") : args
}

const HAS_NO_EVALSHA: Change = (args) => (args[0] === 'EVALSHA' ? refusal("ERR unknown command 'EVALSHA'") : args)

async function optionsFor(change: Change): Promise<LocksmithOptions> {
  return { nodes: [await startChangedServer(redis, change)] }
}

/** Who waits is woken. */
async function expectHandedOver(holder: Locksmith, waiter: Locksmith, name: string) {
  await stopPolling()
  const lock = await holder.acquire(name)
  const next = waiter.acquire(name)
  await waitersOf(holder, name)
  await lock.release()
  await (await settles(next)).release()
}

describe.each([
  ['keys that were not named', REFUSES_UNDECLARED_KEYS],
  ['several names in a call', REFUSES_SEVERAL_NAMES],
  ['EVALSHA', HAS_NO_EVALSHA],
])('a server that refuses %s', (_, change) => {
  test('has all locks', async () => {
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

  test('wakes those who wait, whoever lets go', async () => {
    const options = await optionsFor(change)
    const [a, b] = [makeLocksmith(options), makeLocksmith(options)]
    // The name was used just now, by somebody else: of it there is least to be asked for.
    await (await makeLocksmith().acquire('k')).release()
    await expectHandedOver(a, b, 'k')
    await expectHandedOver(b, a, 'k')
  })
})

test('a quorum of servers that refuse keys that were not named', async ({ skip }) => {
  const { servers, make } = await startIndependents(3, skip)
  const ports = await Promise.all(servers.map((server) => startChangedServer(server, REFUSES_UNDECLARED_KEYS)))
  const nodes = ports.map((port) => `127.0.0.1:${port}`)
  const [a, b] = [make({ nodes }), make({ nodes })]
  await expectHandedOver(a, b, 'k')
})

/** Until version 7 an error in a script is a text, and bears the place. */
const REDIS_6 = withPrologue(`
local redis = setmetatable({
  call = function(...)
    local reply = real.pcall(...)
    if type(reply) == 'table' and reply.err then error('@user_script: 81: -' .. reply.err, 0) end
    return reply
  end,
}, { __index = real })`)

test('a short failover of Redis 6 is waited out', async () => {
  const locksmith = createLocksmith({ ...(await optionsFor(REDIS_6)), ttlMs: 6_000 })
  const lock = await locksmith.acquire('held')
  await redis.command('REPLICAOF', '127.0.0.1', 1)
  const waiting = locksmith.acquire('k', { waitMs: 15_000 })
  expect(await errorOf(locksmith.tryAcquire('k'))).toMatchObject({
    code: 'LOCK_UNAVAILABLE',
    message: expect.stringMatching(/: READONLY/),
  })
  const released = lock.release()
  await redis.command('REPLICAOF', 'NO', 'ONE')
  await (await waiting).release()
  expect(await released).toEqual({ released: true })
  await locksmith.close()
})
