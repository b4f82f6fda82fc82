import { describe, expect, onTestFinished, test } from 'vitest'
import { MemoryStore } from '../../../src/memory.js'
import { openSqliteStore } from '../../../src/store/sqlite/open.js'
import { HANDOFF_TOKENS, type LockStore } from '../../../src/store/store.js'
import { processWarnings } from '../../../src/warnings.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { expectGrant, openPostgres } from '../../support/store/claims.js'
import { openDocumentStore } from '../../support/store/documents.js'
import { createSpyListener } from '../../support/store/session-listener.js'
import { until } from '../../support/util/until.js'

/** A holder that has lost its lock may still hand it off locally. The next grant skips the tokens that it can use. */

const postgres = usePostgres()

/** Returns a token that is an hour ahead of the clock, as after the clock was set back, so that time does not make the next one greater. */
async function grantAhead(store: LockStore, ttlMs = 600_000): Promise<number> {
  const { fencingToken } = await expectGrant(store, 'a.0')
  await store.release('k', 'a.0', { fencingToken: fencingToken + 3_600e6 })
  return (await expectGrant(store, 'a.1', { ttlMs })).fencingToken
}

describe.each<[string, () => Promise<LockStore>]>([
  ['memory', async () => new MemoryStore()],
  ['SQLite', async () => openSqliteStore(createTempDir(), '', processWarnings)],
  ['PostgreSQL', async () => openPostgres((await postgres.createDatabase()).url())],
])('%s', (_, open) => {
  test.each(['a forced release', 'a steal', 'an expiry'])('skips the tokens after %s', async (cause) => {
    const store = await open()
    onTestFinished(() => store.close())
    const token = await grantAhead(store, cause === 'an expiry' ? 20 : undefined)
    if (cause === 'a forced release') await store.forceRelease('k')
    if (cause === 'an expiry') await until(async () => (await store.query({})).held.length === 0)
    expect((await expectGrant(store, 'b.1', { steal: cause === 'a steal' })).fencingToken).toBe(token + HANDOFF_TOKENS + 1)
  })
})

test('skips the tokens after a process exit', async () => {
  const { store, notifyExited } = openDocumentStore()
  await store.listen('a', createSpyListener())
  const token = await grantAhead(store)
  await notifyExited(['a'], true)
  expect((await expectGrant(store, 'b.1')).fencingToken).toBe(token + HANDOFF_TOKENS + 1)
})

test('skips no token after a release', async () => {
  const store = new MemoryStore()
  const token = await grantAhead(store)
  await store.release('k', 'a.1')
  expect((await expectGrant(store, 'b.1')).fencingToken).toBe(token + 1)
})

test('a row cannot be pruned or replaced before the clock has passed the tokens', async () => {
  const database = await postgres.createDatabase()
  const token = await grantAhead(openPostgres(database.url()))
  const [row] = await database.query('SELECT ends_ms FROM halocksmith.halocksmith WHERE part = 0')
  expect(row.ends_ms * 1_000).toBeGreaterThan(token + HANDOFF_TOKENS)
})
