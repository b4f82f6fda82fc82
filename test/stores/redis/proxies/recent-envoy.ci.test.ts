import { describe, expect, test } from 'vitest'
import { getRejection, useLocksmiths } from '../../../support/locksmiths.js'
import { useCli } from '../../../support/processes/cli.js'
import { RECENT_ENVOY_IMITATION, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { settles } from '../../../support/util/settles.js'
import { eventually } from '../../../support/util/until.js'
import { acquireAtOnce, CI_CLIENTS, createNames, findFreeNames, useApplications } from './applications.js'

/** Since version 1.35, Envoy sends SELECT and SCAN to all its servers. */

const shards = useShards()
const proxy = useShardingProxy(RECENT_ENVOY_IMITATION, shards)
const connect = useApplications()
const makeLocksmith = useLocksmiths(proxy)
const cli = useCli(proxy)

describe.each(CI_CLIENTS)('%s with its default handshake', (id) => {
  test('gets its locks, and a listing fails instead of showing those of one server', async () => {
    const { locksmith } = await connect(id, 'default', proxy.port)
    await acquireAtOnce(locksmith, createNames('order'))
    expect(await findFreeNames(makeLocksmith(), createNames('order'))).toEqual([])

    const failure = { code: 'LOCK_UNAVAILABLE', message: expect.stringContaining('cannot list the keys of several servers') }
    expect(await getRejection(settles(locksmith.query()))).toMatchObject(failure)
  })
})

test('doctor says that listings fail', async () => {
  expect((await cli.call('doctor')).out).toContain('listings fail')
})

test('locks stay in their database when the proxy replaces its connections to the servers', async () => {
  const options = { url: `${proxy.url}/2`, graceMs: 0 }
  const [holder, other] = [makeLocksmith(options), makeLocksmith(options)]
  const names = createNames('order')
  await acquireAtOnce(holder, names)
  expect(await findFreeNames(other, names)).toEqual([])

  for (const shard of shards) await shard.command('CLIENT', 'KILL', 'TYPE', 'normal')
  await eventually(() => Promise.all(names.map((name) => other.query({ name }))))
  expect(await findFreeNames(other, names)).toEqual([])
  for (const shard of shards) expect(await shard.keys()).toEqual([])
})
