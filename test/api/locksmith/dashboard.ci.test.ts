// What the dashboard lists and releases on each store, behind a mount path. The page has its own tests in a browser.

import { expect, test } from 'vitest'
import { createDashboard } from '../../../src/dashboard/index.js'
import { send, useHttpServer } from '../../support/dashboard/http.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'
import { eventually } from '../../support/util/until.js'

const MOUNT_PATH = '/admin/locks'
const OWNED = { owner: 'run-1', ttlMs: 600_000 }
const serve = useHttpServer()

describeEachStore((store) => {
  /** Mounts the dashboard as Express does. It has its own locksmith, like another process. */
  async function startDashboard() {
    const dashboard = createDashboard(store.create(), { allowRelease: true })
    const url = await serve((request, response) => {
      const originalUrl = request.url as string
      dashboard(Object.assign(request, { originalUrl, url: originalUrl.slice(MOUNT_PATH.length) }), response)
    })
    return {
      read: async (query = '') => (await send(`${url}${MOUNT_PATH}/locks.json?${query}`)).body,
      release: (query: string) => send(`${url}${MOUNT_PATH}/release.json?${query}`, { 'x-halocksmith': 'release' }, 'POST'),
    }
  }

  test('lists a lock, and releases its holder for the next waiter', async () => {
    const [hung, next] = [store.create({ name: 'hung' }), store.create()]
    const lock = await hung.acquire('job', { ...OWNED, metadata: { order: '7' } })
    const waiting = next.acquire('job')
    await waitForWaiters(next, 'job')
    const { read, release } = await startDashboard()
    const holder = { label: 'hung', pid: process.pid, metadata: { order: '7' }, fencingToken: lock.fencingToken }
    expect((await read()).rows).toMatchObject([{ name: 'job', holder, waiting: 1 }])

    const query = `name=job&holders=${(await read('name=job')).holdersTag}`
    expect((await release(query)).body).toEqual({ released: 1 })
    const { fencingToken } = await waiting
    expect((await release(query)).status).toBe(409)
    await eventually(async () => expect((await read('name=job')).held).toMatchObject([{ fencingToken }]))
  })

  test('after a local handoff, spares the successor until it has been shown, and counts the wait of those behind it', async () => {
    // With this lease, no regular renewal reports the successor.
    const worker = store.create({ ttlMs: 600_000 })
    const { read, release } = await startDashboard()
    const first = await worker.acquire('job')
    const [second, third, fourth] = [worker.acquire('job'), worker.acquire('job'), worker.acquire('job')]
    await first.release()
    const successor = await second

    expect((await release(`name=job&holder=${first.fencingToken}`)).status).toBe(409)
    expect((await release(`name=job&holder=${successor.fencingToken}`)).status).toBe(200)
    await third
    await eventually(async () => expect((await read('name=job')).pending[0]?.waitingMs).toBeGreaterThan(5_000))
    fourth.catch(() => {})
  })

  test.each([20, 200])('releases %i readers with one request each', async (count) => {
    const readers = store.create().readWriteLock('config').read
    await Promise.all(Array.from({ length: count }, () => readers.acquire({ ttlMs: 600_000 })))
    const operator = store.create()
    const { held } = await operator.query({ name: 'config' })
    const later = await readers.acquire({ ttlMs: 600_000 })

    const { result, total } = await store.countRequests(() => operator.forceRelease('config', held))
    expect(result).toBe(count)
    // Each holder also verifies its lock when it is notified.
    expect(total).toBeLessThan(4 * count)
    expect((await operator.query({ name: 'config' })).held).toMatchObject([{ fencingToken: later.fencingToken }])
  })
})
