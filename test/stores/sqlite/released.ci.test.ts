import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { RemoteDatabase } from '../../support/file/remote-database.js'
import { createTempDir, useLockDir } from '../../support/file/temp-dir.js'
import { getRejection } from '../../support/locksmiths.js'
import { testHandoff, testSharedFeatures, testStoredData, useMixedFleet } from '../../support/mixed-fleet.js'
import { useObserver } from '../../support/observer.js'
import { continueFromOwners, getRecording, listRecorded, recordOwners } from '../../support/recorded-data.js'
import { requireRelease, V3_5_3 } from '../../support/released.js'

/** Processes of 3.5.3 and of the current version share a lock directory. */

const storeOptions = { url: `file:${useLockDir()}` }
const observer = useObserver(storeOptions)

describe('3.5.3 and the current version', () => {
  const sides = useMixedFleet(V3_5_3, storeOptions)
  testHandoff(sides, observer)
  testSharedFeatures(sides, observer)
  testStoredData(sides, async () => `file:${createTempDir()}`)

  test('both reject a directory with an unknown format version, and leave it unchanged', async () => {
    const dir = createTempDir()
    const { older, newer } = sides()
    await older.createLocksmith({ url: `file:${dir}` }).using('k', () => {})
    const database = new RemoteDatabase(join(dir, 'locks.db'))
    await database.run('PRAGMA user_version = 99')
    const before = await database.read('SELECT * FROM names')
    for (const { createLocksmith: make } of [older, newer]) {
      const error = await getRejection(make({ url: `file:${dir}` }).acquire('k'))
      expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringMatching(/format 99.*[Uu]pdate/s) })
    }
    expect(await database.read('SELECT * FROM names')).toEqual(before)
    expect(await database.read('PRAGMA user_version')).toEqual([{ user_version: 99 }])
  })
})

test.each(listRecorded('sqlite'))('the current version continues from the recorded data of $commit', async (release) => {
  const dir = createTempDir()
  const { rows, owners } = await getRecording(release, 'sqlite', async () => {
    const recordedDir = createTempDir()
    await using locksmith = requireRelease(release, '.').createLocksmith({ url: `file:${recordedDir}` })
    const owners = await recordOwners(release, locksmith, { url: `file:${recordedDir}` })
    // The other tables describe the machine and its processes.
    return { owners, rows: await new RemoteDatabase(join(recordedDir, 'locks.db')).read('SELECT * FROM names') }
  })
  const creator = requireRelease(V3_5_3, '.').createLocksmith({ url: `file:${dir}` })
  await creator.using('creates the database', () => {})
  await creator.close()
  const values = rows.map(({ name, state, ends_ms }) => `('${name}', '${state}', ${ends_ms})`)
  await new RemoteDatabase(join(dir, 'locks.db')).run(`INSERT INTO names VALUES ${values.join()}`)
  await using locksmith = createLocksmith({ url: `file:${dir}` })
  await continueFromOwners(locksmith, owners)
})
