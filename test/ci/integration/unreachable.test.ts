import { createServer, type Server, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { startWaitsAtFirstAnswer } from '../../support/faults/waits.js'
import { errorOf, eventsOf } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** A server that can't be reached: who waits for it is told. */

const redis = useRedis()
const spawnWorker = useWorkers()
const ends: (() => unknown)[] = []

afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end()
})

function makeLocksmith(url: string) {
  const locksmith = createLocksmith({ url })
  ends.push(() => locksmith.close())
  return locksmith
}

async function listen(serve: (socket: Socket) => void): Promise<string> {
  const sockets = new Set<Socket>()
  const server: Server = createServer((socket) => {
    sockets.add(socket)
    socket.on('error', () => {})
    serve(socket)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  ends.push(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return `127.0.0.1:${(server.address() as { port: number }).port}`
}

test('a claim that waits without a limit says why, once for each cause', async () => {
  const silent = await listen(() => {})
  // As a server does that expects TLS.
  const ending = await listen((socket) => socket.destroy())
  const refusing = await listen(() => {})
  await ends.pop()?.()
  const printed: string[] = []
  const onWarning = (warning: Error & { code?: string }) => {
    if (warning.code === 'HALOCKSMITH_UNREACHABLE') printed.push(warning.message)
  }
  process.on('warning', onWarning)
  ends.push(() => process.off('warning', onWarning))
  // Side by side, because each takes seconds.
  const events = await eventsOf('halocksmith:warning', async () => {
    const locksmith = makeLocksmith(`redis://${refusing}`)
    const others = [silent, ending].map((address) => makeLocksmith(`redis://${address}`).acquire('a'))
    for (const claim of [locksmith.using('a', () => {}), locksmith.acquire('b'), ...others]) claim.catch(() => {})
    await until(() => printed.length >= 3, { what: '3 warnings', timeoutMs: 20_000 })
    // Longer than the first warning took: a repeated one would have come.
    await delay(2_500)
  })
  const about = (address: string) => printed.filter((message) => message.includes(address))
  const cause = `the server can't be reached: connect ECONNREFUSED ${refusing}. No server listens there`
  expect(about(refusing)).toEqual([`${cause}. Waiting for it: the lock "a", and 1 more`])
  expect(about(silent)).toEqual([expect.stringMatching(/: no answer.*"a"$/)])
  expect(about(ending)).toEqual([expect.stringMatching(/: it ends the connection at once.*rediss:\/\//)])
  expect(events).toMatchObject(printed.map(() => ({ name: 'a', code: 'UNREACHABLE' })))
})

describe('a timeout says who holds the lock', () => {
  beforeEach(startWaitsAtFirstAnswer)

  test('another process, with its host and number', async () => {
    const worker = spawnWorker('leaving.cjs', {}, { env: { REDIS_URL: redis.url, SCENARIO: 'holds' } })
    await worker.exited
    const told = await errorOf(makeLocksmith(redis.url).acquire('k', { waitMs: 100 }))
    expect(told.message).toMatch(/^the lock "k" was busy for 100 ms: "k" is held by process \d+ on "[^"]+", for [\d.]+ s$/)
    expect(told.message).toContain(`process ${worker.pid} on ${JSON.stringify(hostname())}`)
    expect(told.holders).toMatchObject([{ name: 'k', pid: worker.pid, host: hostname() }])
  })

  test('this very process, with the label of the locksmith', async () => {
    const [holder, waiter] = [createLocksmith({ url: redis.url, name: 'night "shift"' }), makeLocksmith(redis.url)]
    ends.push(() => holder.close())
    const claim = () => errorOf(waiter.acquire('a', { waitMs: 100 }))
    const [lock, inside] = await holder.using('a', async (lock) => [lock, await claim()] as const)
    const who = /^the lock "a" was busy for 100 ms: "a" is held by "night \\"shift\\"", this very process, for \d\.\d s/
    expect(lock.state).toBe('released')
    expect(inside.message).toMatch(who)
    expect(inside.message).toContain('. A claim made inside the section that holds the same lock waits for itself')
    await holder.acquire('a')
    const beside = await claim()
    expect(beside.message).toMatch(who)
    expect(beside.message).not.toContain('waits for itself')
  })

  test('of several names the one that was busy', async () => {
    const [holder, waiter] = [makeLocksmith(redis.url), makeLocksmith(redis.url)]
    await holder.acquire('b')
    const told = await errorOf(waiter.acquire(['a', 'b', 'c'], { waitMs: 100 }))
    expect(told).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'a, b, c' })
    expect(told.message).toMatch(/^the lock "a, b, c" was busy for 100 ms: "b" is held by/)
  })
})
