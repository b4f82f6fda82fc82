import { describe, expect, test } from 'vitest'
import { getDenials } from '../../../support/servers/acl-rules.js'
import { type ApplicationKind, getApplicationKinds } from './applications.js'
import { openLocksmith, TOPOLOGIES, useDeployment } from './deployments.js'

/** A dashboard or a monitor lists the locks through the application's client, and changes nothing. */

const KEY = '__halocksmith:{job}'
const READER = { username: 'reader', password: 'secret' }

describe.each(TOPOLOGIES)('%s', (topology) => {
  const deployment = useDeployment(topology)
  const kinds = getApplicationKinds(topology)

  /** Lists a held lock in all ways, as the first requests of a locksmith. */
  async function expectListings(client: object): Promise<void> {
    const locksmith = openLocksmith({ client })
    for (const filter of [{}, { name: 'job' }, {}]) expect((await locksmith.query(filter)).held).toMatchObject([{ name: 'job' }])
    await locksmith.close()
  }

  /** Stores a held lock without a running holder, whose renewals would be writes. */
  async function hold(kind: ApplicationKind): Promise<void> {
    const locksmith = openLocksmith({ client: (await deployment.connect(kind)).client })
    await locksmith.acquire('job', { ttlMs: 600_000 })
    const owner = await deployment.getOwner('job')
    await owner.command('RENAME', KEY, '{job}:saved')
    await locksmith.close()
    await owner.command('RENAME', '{job}:saved', KEY)
  }

  const countWrites = async () =>
    (await deployment.command('INFO', 'persistence')).map((info) => Number(/rdb_changes_since_last_save:(\d+)/.exec(info)?.[1]))

  test.for(kinds)('$name: a listing writes nothing, and works for a user who may only read', async (kind) => {
    await hold(kind)
    const before = await countWrites()
    expect(Math.max(...before)).toBeGreaterThan(0)

    await expectListings((await deployment.connect(kind)).client)
    expect(await countWrites()).toEqual(before)
    if (!kind.has('username')) return

    await deployment.addUser(READER.username, READER.password, '+@all', '-@write', '-publish', '-spublish')
    await deployment.command('ACL', 'LOG', 'RESET')
    await expectListings((await deployment.connect(kind, READER)).client)
    expect(getDenials((await deployment.command('ACL', 'LOG')).flat(), READER.username)).toEqual([])
  })
})
