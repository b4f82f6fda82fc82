import { createPool } from 'mysql2/promise'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { useLocksmiths } from '../../support/locksmiths.js'
import { MYSQL_SERVERS, type MysqlServer, useRecordServer } from '../../support/servers/record-servers.js'
import { testLargeRows } from '../../support/store/large-rows.js'

const MAX_MESSAGE_BYTES = 10_000_000
const KEEP = { keepMs: 600_000 }

describe.each(MYSQL_SERVERS)('%s', (serverName) => {
  const target = useRecordServer<MysqlServer>(serverName)
  const create = useLocksmiths(target)
  const restorePacketLimit = async () => void (await target.server.query('SET GLOBAL max_allowed_packet = DEFAULT'))

  async function lowerPacketLimit(): Promise<void> {
    await target.server.query('SET GLOBAL max_allowed_packet = 262144')
    onTestFinished(restorePacketLimit)
  }

  testLargeRows('a pool of mysql2', target, MAX_MESSAGE_BYTES, (url) => {
    const client = createPool(url)
    onTestFinished(() => client.end())
    return { client }
  })

  test('results that exceed max_allowed_packet only together are all stored', async () => {
    await lowerPacketLimit()
    const [writer, reader] = [create(), create()]
    const names = Array.from({ length: 20 }, (_, index) => `page:${index}`)
    await Promise.all(names.map((name) => writer.once(name, KEEP, () => 'x'.repeat(50_000))))

    const job = vi.fn()
    await Promise.all(names.map((name) => reader.once(name, KEEP, job)))
    expect(job).not.toHaveBeenCalled()
  })

  test('a result that exceeds max_allowed_packet frees its lock with a warning, and is stored once the limit is raised', async () => {
    await lowerPacketLimit()
    const onWarning = vi.fn()
    const locksmith = create({ onWarning })
    const job = vi.fn(() => 'x'.repeat(1_000_000))
    await locksmith.once('export', KEEP, job)
    expect(onWarning.mock.calls.map(([{ message }]) => message)).toContainEqual(expect.stringContaining('Increase max_allowed_packet'))
    expect((await locksmith.query({ name: 'export' })).held).toEqual([])

    await restorePacketLimit()
    // The open connection still has the old limit, and is replaced after this refusal.
    await locksmith.once('export', KEEP, job)
    await locksmith.once('export', KEEP, job)
    expect(await create().tryOnce('export', KEEP, job)).toMatchObject({ ran: false })
  })
})
