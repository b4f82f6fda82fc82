import { expect, test } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { useRedis } from '../../support/servers/redis.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { expectNoMissesOnReplica } from '../../support/store/lagging-member.js'

const [primary, replica] = [useRedis(), useRedis()]
const create = useLocksmiths()

test('a demoted primary reports no lock as missing, and still lists locks', async () => {
  const behind = create({ url: replica.url })
  await behind.using('start', () => {})
  await replica.command('REPLICAOF', '127.0.0.1', await reservePort())
  expect(await behind.query({ name: 'k' })).toEqual({ held: [], pending: [] })
  await expectNoMissesOnReplica(create({ url: primary.url }), behind)
  await replica.command('REPLICAOF', 'NO', 'ONE')
})
