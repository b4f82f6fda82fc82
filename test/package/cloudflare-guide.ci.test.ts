import { describe, expect, test } from 'vitest'
import { getGuideExample } from '../support/guides.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { useActionWorker, useWorker } from './workerd.js'

// The examples and errors of docs/cloudflare-workers.md. Tests that outlast a lease are in cloudflare.ci.test.ts.

const redis = requireRedis()
const postgres = requirePostgres({ tls: true })

const FORWARD = "\nexport default { fetch: (request, env) => env.OBJECTS.getByName('invoices').fetch(request) }"

describe.each([
  ['One instance per request', '', {}],
  ['PostgreSQL in a Worker', '', {}],
  ['postgres.js in a Worker', '', {}],
  ['Durable Objects', FORWARD, { objectClass: 'Invoices' }],
])('the example "%s"', (heading, suffix, options) => {
  const source = getGuideExample('cloudflare-workers', heading) + suffix
  const worker = useWorker(() => ({ source, env: { REDIS_URL: redis.url, DATABASE_URL: postgres.url }, ...options }))

  test('serves the first request and concurrent ones, and prints nothing', async () => {
    expect(await worker.get('/')).toBe('Paid')
    expect(await Promise.all([worker.get('/'), worker.get('/'), worker.get('/')])).toEqual(['Paid', 'Paid', 'Paid'])
    expect(worker.output).toBe('')
  })
})

describe.each(['postgres', 'postgres-3'])('a Worker with %s and TLS', (store) => {
  const { worker, call } = useActionWorker(store, {
    get url() {
      return `${postgres.url}?sslmode=verify-full&application_name=${store}`
    },
  })

  test('holds a lock on an encrypted connection, which excludes other requests', async () => {
    const holding = call(`/hold/${store}`)
    await call(`/whenHeld/${store}`)
    const sessions = 'SELECT DISTINCT ssl FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE application_name = $1'
    expect(await postgres.server.query(sessions, [store])).toEqual([{ ssl: true }])
    expect(await call(`/isFree/${store}`)).toBe(false)
    await call(`/finish/${store}`)
    expect(await holding).toBe('kept')
    expect(await call(`/isFree/${store}`)).toBe(true)
    expect(worker.output).not.toMatch(/uncaught/i)
  })
})

describe('a Worker that uses AsyncLocalStorage', () => {
  // The first request loads halocksmith's modules, inside its own context.
  const source = `
    import { AsyncLocalStorage } from 'node:async_hooks'
    import { createLocksmith } from 'halocksmith'
    const storage = new AsyncLocalStorage()
    export default {
      fetch: (request, env) => storage.run(new URL(request.url).pathname, async () => {
        await using locksmith = createLocksmith({ url: env.REDIS_URL })
        return await locksmith.using('context', () => new Response(storage.getStore()))
      }),
    }`
  const worker = useWorker(() => ({ source, env: { REDIS_URL: redis.url } }))

  test('runs each callback in the context of its own request', async () => {
    expect(await worker.get('/a')).toBe('/a')
    expect(await Promise.all([worker.get('/b'), worker.get('/c')])).toEqual(['/b', '/c'])
  })
})

describe('a Worker', () => {
  const { call } = useActionWorker('redis', redis)

  test('cannot create a locksmith at module level, with either API', async () => {
    const error = expect.stringMatching(/^LOCK_OPTION: .*module level.*Create a locksmith for each request/)
    expect(await call('/moduleLevel')).toEqual([error, error])
  })

  test('cannot use postgres.js without its package', async () => {
    expect(await call('/withoutDriver')).toMatch(/^LOCK_OPTION: postgres\.driver is required.*postgres: \{ driver: postgres \}/)
  })

  test('cannot use the SQLite store or a renewal thread', async () => {
    expect(await call('/sqlite')).toMatch(/^LOCK_OPTION: .*Cloudflare Workers.*Use Redis or PostgreSQL/)
    expect(await call('/thread')).toMatch(/^LOCK_OPTION: renewInThread .*Cloudflare Workers.*Remove it/)
  })

  test.each([
    ['request', '', ''],
    ['object', '?object=a', '?object=b'],
  ])('cannot use the locksmith or the locks of another %s, which keeps them', async (name, owner, other) => {
    const lending = call(`/lend/${name}${owner}`)
    await call(`/whenHeld/${name}`)
    const results = Object.entries(await call(`/borrow/${name}${other}`))
    expect(results).not.toEqual([])
    for (const [method, result] of results) {
      expect.soft(result, method).toMatch(/^LOCK_OPTION: .*shared between requests.*Create a locksmith for each request/)
    }
    expect(await call(`/isFree/${name}`)).toBe(false)
    await call(`/finish/${name}`)
    expect(await lending).toEqual([{ released: true }, { released: true }])
  })
})
