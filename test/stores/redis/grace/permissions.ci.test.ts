import { describe, expect, type TestContext, test } from 'vitest'
import { expectNoPause, Fleet, LONG_LEASE, RESTART, SHORT_GRACE_MS, startOwnRedis } from '../../../support/grace.js'
import { ACL_RULES, getDenials } from '../../../support/servers/acl-rules.js'

/** The grace period needs no permission beyond the documented ones, and locking does not depend on it. */

/** The rules are arguments of the server, so that the user outlives a restart. */
async function startWithUser(context: TestContext, rules: readonly string[], args: readonly string[] = []) {
  const server = await startOwnRedis(context, ['--user', 'locks', 'on', '>secret', ...rules, ...args])
  const readDenials = async () => getDenials(await server.command('ACL', 'LOG'), 'locks')
  return { server, url: `redis://locks:secret@${server.host}:${server.port}`, readDenials }
}

describe.concurrent('the documented user', () => {
  test('keeps one holder through a restart, and is denied nothing', async (context) => {
    const { server, url, readDenials } = await startWithUser(context, ACL_RULES)
    await new Fleet(context, { url, graceMs: SHORT_GRACE_MS }).expectOneHolder({
      async cause() {
        expect(await readDenials()).toEqual([])
        await server.restart()
      },
      reason: RESTART,
    })
    expect(await readDenials()).toEqual([])
  })

  test('keeps one holder through a flush of a server that evicts, and is denied nothing', async (context) => {
    const { server, url, readDenials } = await startWithUser(context, ACL_RULES, [
      '--maxmemory',
      '64mb',
      '--maxmemory-policy',
      'allkeys-lru',
    ])
    await new Fleet(context, { url, graceMs: SHORT_GRACE_MS }).expectOneHolder({ cause: () => server.command('FLUSHALL') })
    expect(await readDenials()).toEqual([])
  })
})

describe.concurrent('locking works for a user', () => {
  test('without INFO, whose holders are still told of a flush first', async (context) => {
    const { server, url } = await startWithUser(context, [...ACL_RULES, '-info'])
    const fleet = new Fleet(context, { url })
    const [holder, contender] = [await fleet.connect(), await fleet.connect()]
    const lock = await holder.acquire('k', LONG_LEASE)
    expect(await contender.tryAcquire('k')).toBeNull()

    await server.command('FLUSHALL')
    expect(await contender.using('k', { waitMs: 15_000 }, () => lock.signal.aborted)).toBe(true)
  })

  test.for(['first', 'second'])('without INFO, who comes %s and shares a prefix with another user', async (order, context) => {
    const { server, url } = await startWithUser(context, [...ACL_RULES, '-info'])
    const urls = order === 'first' ? [url, server.url] : [server.url, url]
    const locksmiths = urls.map((each) => new Fleet(context, { url: each }).create())
    for (const locksmith of locksmiths) await expectNoPause(locksmith)
    for (const each of urls) await expectNoPause(new Fleet(context, { url: each }).create())
  })

  test('without the channels', async (context) => {
    const { url } = await startWithUser(context, [...ACL_RULES, 'resetchannels'])
    await expectNoPause(new Fleet(context, { url }).create())
  })

  test("without the record's key, who is warned once", async (context) => {
    const { url } = await startWithUser(context, [...ACL_RULES, 'resetkeys', '~__halocksmith:{job*', '~__halocksmith:job*'])
    const fleet = new Fleet(context, { url })
    const locksmith = fleet.create()
    for (const name of ['job 1', 'job 2']) await expectNoPause(locksmith, name)
    expect(fleet.getWarnings('NO_GRACE_PERIOD')).toEqual([expect.stringContaining('two holders')])

    await locksmith.acquire('job 1')
    expect(await fleet.create().tryAcquire('job 1')).toBeNull()
  })
})
