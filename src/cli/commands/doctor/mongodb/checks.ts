/** The `doctor` checks for the MongoDB store. */

import type { Locksmith } from '../../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../../options/locksmith.js'
import { toUrlText } from '../../../../store/misplaced-options.js'
import { MongodbBackend } from '../../../../store/mongodb/mongodb-backend.js'
import type { MongodbSettings } from '../../../../store/mongodb/options.js'
import { OLDEST_DRIVER, OLDEST_SERVER } from '../../../../store/mongodb/versions.js'
import { optionalRequire } from '../../../../util/process/optional-require.js'
import { wallMs } from '../../../../util/time/native-timers.js'
import { type Finding, note, warning } from '../finding.js'
import { checkClockSkew } from '../latency.js'
import { checkRecordStore } from '../record-store.js'
import { checkMemberClocks } from './member-clocks.js'

const ARBITER = warning(
  'the replica set has an arbiter',
  'If one other member fails, no majority can confirm a write, and no lock can be acquired.',
  'Replace the arbiter with a member that stores data.',
)
const SHARDED = note("the deployment is a sharded cluster. Leases expire by each router's clock, so keep all routers synchronized")

export function checkMongodb(locksmith: Locksmith, settings: MongodbSettings, options: LocksmithOptions): Promise<Finding[]> {
  const backend = new MongodbBackend(settings)
  return checkRecordStore(locksmith, options, 'docs/mongodb.md', () => checkServer(backend, toUrlText(options.url) as string)).finally(() =>
    backend.close(),
  )
}

async function checkServer(backend: MongodbBackend, url: string): Promise<Finding[]> {
  const { version } = await backend.command({ buildInfo: 1 })
  const beforeMs = wallMs()
  const { setName, hosts = [], arbiters = [], msg, localTime } = await backend.command({ hello: 1 })
  const topology = setName === undefined ? 'the server is standalone, so guard() is not available' : `the replica set is ${setName}`
  return [
    note(`the store is MongoDB ${version}, collection ${backend.table}`),
    ...checkVersion('MongoDB', version, OLDEST_SERVER),
    ...checkVersion(
      'the mongodb package',
      optionalRequire<{ version: string }>('mongodb/package.json').loaded?.version ?? '',
      OLDEST_DRIVER,
    ),
    msg === 'isdbgrid' ? SHARDED : note(topology),
    ...(arbiters.length > 0 ? [ARBITER] : []),
    ...checkClockSkew('the server', Number(localTime), beforeMs),
    ...(await checkMemberClocks(url, msg === 'isdbgrid' ? backend.hosts : hosts)),
  ]
}

/** Only a note, because a version on which locking fails is reported as a problem. */
function checkVersion(name: string, version: string, oldestMajor: number): Finding[] {
  const isOlder = Number.parseInt(version, 10) < oldestMajor
  return isOlder ? [note(`${name} ${version} is older than the oldest supported version, ${oldestMajor}.0`)] : []
}
