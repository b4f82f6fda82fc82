import { createPool } from 'mysql2/promise'
import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { startWithClocks, useMachineClocks } from '../../support/processes/machine-clocks.js'
import { MYSQL_SERVERS, MysqlServer, SETUP_TIMEOUT_MS } from '../../support/servers/record-servers.js'
import { CREATE_COUNTER, type GuardSubject, transactOnPool } from '../../support/store/guard-suite.js'
import { DAY_MS, HOUR_MS, testLongPeriods, waitForPruningAt } from '../../support/store/long-period-suite.js'

describe.each(MYSQL_SERVERS)('%s', (serverName) => {
  const serverClocks = useMachineClocks()
  let server: MysqlServer
  beforeAll(async () => {
    server = await startWithClocks(serverClocks, () => MysqlServer.startNew(serverName))
    return () => server.dispose()
  }, SETUP_TIMEOUT_MS)
  const isStored = async (name: string) => (await server.query(`SELECT 1 FROM halocksmith WHERE name LIKE '%:${name}%'`)).length > 0

  testLongPeriods({ getUrl: () => server.url(), serverClocks, isStored })

  const create = useLocksmiths(() => ({ url: server.url() }))

  test('connects with a connect_timeout of a month', async () => {
    const emitWarning = vi.spyOn(process, 'emitWarning')
    onTestFinished(() => emitWarning.mockRestore())
    expect(await create({ url: `${server.url()}&connect_timeout=2592000` }).using('patient', () => 'ran')).toBe('ran')
    expect(emitWarning).not.toHaveBeenCalledWith(expect.anything(), 'TimeoutOverflowWarning')
  })

  describe('guard()', () => {
    let transact: GuardSubject['transact']
    beforeAll(async () => {
      const pool = createPool(server.url())
      transact = transactOnPool(pool)
      await server.query(CREATE_COUNTER)
      return () => pool.end()
    })

    const pruneAt = (wall: number) => waitForPruningAt(wall, create(), { serverClocks, isStored })

    test.each([2, 29 * 24])('rejects a snapshot from before the commit of a transaction of %i hours', async (hours) => {
      const name = `batch of ${hours}`
      const lock = await create().acquire(name, { ttlMs: 30 * DAY_MS })
      const [guarded, read] = [createGate(), createGate()]
      const committing = transact(async ({ handle, write }) => {
        await guard(lock, handle)
        await write(hours)
        guarded.open()
        await read.opened
      })
      await guarded.opened
      await pruneAt(hours * HOUR_MS)
      const stale = transact(async (transaction) => {
        expect(await transaction.read()).not.toBe(hours)
        read.open()
        await committing
        await pruneAt((hours + 2) * HOUR_MS)
        await lock.release()
        await create().using(name, (next) => guard(next, transaction.handle))
      })
      await expect(stale).rejects.toMatchObject({ code: 'LOCK_LOST' })
    })

    test('keeps the record and the guard rows for 30 days, and then works without them', async () => {
      const locksmith = create()
      const runGuarded = () => locksmith.using('monthly', (lock) => transact(({ handle }) => guard(lock, handle)))
      const countRows = async () => (await server.query("SELECT 1 FROM halocksmith WHERE name LIKE '%:monthly%'")).length
      await runGuarded()
      await pruneAt(29 * DAY_MS)
      expect(await countRows()).toBe(3)
      await pruneAt(31 * DAY_MS)
      expect(await countRows()).toBe(0)
      await runGuarded()
    })
  })
})

function createGate(): { readonly opened: Promise<void>; open(): void } {
  let open = () => {}
  const opened = new Promise<void>((resolve) => (open = resolve))
  return { opened, open }
}
