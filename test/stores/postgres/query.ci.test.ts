import { expect, test } from 'vitest'
import { LIST_PAGE_SIZE } from '../../../src/store/postgres/table/lock-table.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { usePostgres } from '../../support/servers/postgres.js'

const postgres = usePostgres()
const makeLocksmith = useLocksmiths()

test.each([LIST_PAGE_SIZE, 2 * LIST_PAGE_SIZE + 1])('query() lists each of %i locks once, and none with another prefix', async (count) => {
  const locksmith = makeLocksmith({ url: postgres.url })
  const names = Array.from({ length: count }, (_, i) => `many:"ä${i}`)
  await Promise.all([...names, 'man', 'many;'].map((name) => locksmith.acquire(name)))
  const { held } = await locksmith.query({ prefix: 'many:' })
  expect(held.map(({ name }) => name).sort()).toEqual(names.sort())
})

test.each([
  ['state', 'state = left(state, 60)', 'lock "state:7" is damaged'],
  ['name', `name = name || '"'`, 'row "__halocksmith:name:7\\"" is damaged'],
])('query() names a row whose %s is damaged, and works again once that is deleted', async (prefix, damage, message) => {
  const locksmith = makeLocksmith({ url: postgres.url })
  await locksmith.acquire(`${prefix}:7`, { owner: 'run', ttlMs: 600_000 })
  const isRow = `name LIKE '__halocksmith:${prefix}:7%'`
  await postgres.server.query(`UPDATE halocksmith.halocksmith SET ${damage} WHERE ${isRow}`)
  await expect(locksmith.query({ prefix })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE', message: expect.stringContaining(message) })

  await postgres.server.query(`DELETE FROM halocksmith.halocksmith WHERE ${isRow}`)
  expect(await locksmith.query({ prefix })).toEqual({ held: [], pending: [] })
})
