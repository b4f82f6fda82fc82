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
