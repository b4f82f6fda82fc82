import { createServer, type Server, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { afterEach, describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { errorOf, eventsOf } from '../../support/locksmiths.js'
import { useWorkers } from '../../support/processes/processes.js'
import { useRedis } from '../../support/servers/redis.js'
import { until } from '../../support/util/until.js'

/** A server that can't be reached: who waits for it is told, and bounds hold. */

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

/** What is printed on stderr of a program whose claims wait, until `count` warnings came and for one look more. */
async function warnings(claims: readonly Promise<unknown>[], count: number): Promise<string[]> {
  const printed: string[] = []
  const onWarning = (warning: Error & { code?: string }) => {
    if (warning.code === 'HALOCKSMITH_UNREACHABLE') printed.push(warning.message)
  }
  process.on('warning', onWarning)
  for (const claim of claims) claim.catch(() => {})
  try {
    await until(() => printed.length >= count, { what: `${count} warnings` })
    await new Promise((resolve) => setTimeout(resolve, 2_500))
    return printed
  } finally {
    process.off('warning', onWarning)
  }
}

describe('a claim that waits without a limit says why, once for each cause', () => {
  test('when nobody listens at the address', async () => {
    const locksmith = makeLocksmith('redis://127.0.0.1:1')
    const claims = [locksmith.using('a', () => {}), locksmith.acquire('b')]
    const messages = await eventsOf('halocksmith:warning', async () => {
      const cause = "the server can't be reached: connect ECONNREFUSED 127.0.0.1:1. No server listens there"
      expect(await warnings(claims, 1)).toEqual([`${cause}. Waiting for it: the lock "a", and 1 more`])
    })
    expect(messages).toMatchObject([{ name: 'a', code: 'UNREACHABLE' }])
  })

  test('when the server accepts, and says nothing', async () => {
    const address = await listen(() => {})
    expect(await warnings([makeLocksmith(`redis://${address}`).acquire('a')], 1)).toEqual([
      expect.stringMatching(new RegExp(`${address}: no answer.*"a"$`)),
    ])
  })

  test('when the server ends the connection, as one does that expects TLS', async () => {
    const address = await listen((socket) => socket.destroy())
    expect(await warnings([makeLocksmith(`redis://${address}`).acquire('a')], 1)).toEqual([
      expect.stringMatching(new RegExp(`${address}: it ends the connection at once.*rediss://`)),
    ])
  })
})

test('a limited wait is as long as was asked for, also when the server never answered', async () => {
  const locksmith = makeLocksmith(`redis://${await listen(() => {})}`)
  // The library is loaded, and the first connection had its time.
  await errorOf(locksmith.acquire('a', { waitMs: 1 }))
  for (const waitMs of [50, 200]) {
    const startMs = performance.now()
    const error = await errorOf(locksmith.acquire('a', { waitMs }))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('no answer') })
    const tookMs = performance.now() - startMs
    expect(tookMs).toBeGreaterThan(waitMs - 1)
    expect(tookMs).toBeLessThan(waitMs + 1_000)
  }
})

describe('a timeout says who holds the lock', () => {
  test('another process, with its host and number', async () => {
    const worker = spawnWorker('leaving.cjs', {}, { env: { REDIS_URL: redis.url, SCENARIO: 'holds' } })
    await worker.exited
    const told = await errorOf(makeLocksmith(redis.url).acquire('k', { waitMs: 100 }))
    expect(told.message).toMatch(/^the lock "k" was busy for 100 ms: "k" is held by process \d+ on "[^"]+", for \d\.\d s$/)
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
