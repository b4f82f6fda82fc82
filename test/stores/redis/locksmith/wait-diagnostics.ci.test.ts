import { createServer, type Server, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { startWaitsAtFirstReply } from '../../../support/faults/waits.js'
import { collectEvents, getRejection } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** Waiters report why they cannot acquire a lock: an unreachable server, or the current holder. */

const redis = useRedis()
const spawnWorker = useWorkers()
const cleanups: (() => unknown)[] = []

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

function makeLocksmith(url: string) {
  const locksmith = createLocksmith({ url })
  cleanups.push(() => locksmith.close())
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
  cleanups.push(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return `127.0.0.1:${(server.address() as { port: number }).port}`
}

test('a claim without waitMs warns once per cause that the server is unreachable', async () => {
  const silent = await listen(() => {})
  // Behaves like a server that expects TLS.
  const closing = await listen((socket) => socket.destroy())
  const refusing = await listen(() => {})
  await cleanups.pop()?.()
  const printed: string[] = []
  const onWarning = (warning: Error & { code?: string }) => {
    if (warning.code === 'HALOCKSMITH_UNREACHABLE') printed.push(warning.message)
  }
  process.on('warning', onWarning)
  cleanups.push(() => process.off('warning', onWarning))
  // The causes are tested concurrently, because each takes seconds.
  const events = await collectEvents('halocksmith:warning', async () => {
    const locksmith = makeLocksmith(`redis://${refusing}`)
    const others = [silent, closing].map((address) => makeLocksmith(`redis://${address}`).acquire('a'))
    for (const claim of [locksmith.using('a', () => {}), locksmith.acquire('b'), ...others]) claim.catch(() => {})
    await until(() => printed.length >= 3, { description: '3 warnings', timeoutMs: 20_000 })
    // Wait longer than the first warning took, so that a repeated warning would have been emitted.
    await delay(2_500)
  })
  const warningsFor = (address: string) => printed.filter((message) => message.includes(address))
  const cause = `The store is unreachable: connect ECONNREFUSED ${refusing}. Check that Redis is running`
  expect(warningsFor(refusing)).toEqual([`${cause}. Still waiting: a request for lock "a" and 1 more`])
  expect(warningsFor(silent)).toEqual([expect.stringMatching(/: no response.*"a"$/)])
  expect(warningsFor(closing)).toEqual([expect.stringMatching(/: the server closed the connection immediately.*rediss:\/\//)])
  expect(events).toMatchObject(printed.map(() => ({ name: 'a', code: 'UNREACHABLE' })))
})

describe('a timeout error names the holder:', () => {
  beforeEach(startWaitsAtFirstReply)

  test('another process, by host and pid', async () => {
    const worker = spawnWorker('exit-scenarios.cjs', {}, { env: { REDIS_URL: redis.url, SCENARIO: 'holds' } })
    await worker.exited
    const error = await getRejection(makeLocksmith(redis.url).acquire('k', { waitMs: 100 }))
    expect(error.message).toMatch(
      /^Failed to acquire lock "k" within 100 ms: "k" is held by process \d+ on "[^"]+" for [\d.]+ s\. Retry later or increase waitMs$/,
    )
    expect(error.message).toContain(`process ${worker.pid} on ${JSON.stringify(hostname())}`)
    expect(error.holders).toMatchObject([{ name: 'k', pid: worker.pid, host: hostname() }])
  })

  test("the current process, by the locksmith's label", async () => {
    const [holder, waiter] = [createLocksmith({ url: redis.url, name: 'night "shift"' }), makeLocksmith(redis.url)]
    cleanups.push(() => holder.close())
    const claim = () => getRejection(waiter.acquire('a', { waitMs: 100 }))
    const [lock, nestedError] = await holder.using('a', async (lock) => [lock, await claim()] as const)
    const holderPattern = /^Failed to acquire lock "a" within 100 ms: "a" is held by "night \\"shift\\"" \(this process\) for \d\.\d s/
    expect(lock.state).toBe('released')
    expect(nestedError.message).toMatch(holderPattern)
    expect(nestedError.message).toContain('. A request inside the callback that holds the same lock waits for itself')
    await holder.acquire('a')
    const concurrentError = await claim()
    expect(concurrentError.message).toMatch(holderPattern)
    expect(concurrentError.message).not.toContain('waits for itself')
  })

  test('of the busy name in a multi-name lock', async () => {
    const [holder, waiter] = [makeLocksmith(redis.url), makeLocksmith(redis.url)]
    await holder.acquire('b')
    const error = await getRejection(waiter.acquire(['a', 'b', 'c'], { waitMs: 100 }))
    expect(error).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'a, b, c' })
    expect(error.message).toMatch(/^Failed to acquire lock "a, b, c" within 100 ms: "b" is held by/)
  })
})
