/** The waiting runs of workflows in the command line and the dashboard. */

import { expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { send, useHttpServer } from '../support/dashboard/http.js'
import { waitForWaiters } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { describeEachStore } from '../support/stores.js'
import { eventually } from '../support/util/until.js'

const OPTIONS = { ttlMs: 3_600_000, waitMs: 3_600_000, idempotent: true }
const OWNERS = ['run-1', 'run-2', 'run-3']

describeEachStore(
  (store) => {
    const cli = useCli(store)
    const serve = useHttpServer()
    const getOutput = async (...args: string[]) => (await cli.call(...args)).out

    async function startRuns() {
      const locksmith = store.create()
      await locksmith.acquire('cart', { ...OPTIONS, owner: 'run-0' })
      for (const owner of OWNERS) locksmith.acquire('cart', { ...OPTIONS, owner }).catch(() => {})
      // The locksmith of the runs would add its local waiters to a query.
      const observer = store.create()
      await waitForWaiters(observer, 'cart')
      await eventually(async () => expect((await observer.query()).held).toHaveLength(4))
      return observer
    }

    test('the command line lists runs, and only its JSON has their turns', async () => {
      await startRuns()
      for (const args of [['ls'], ['top', 'ca']]) expect(await getOutput(...args)).toMatch(/^NAME.*\ncart +owner run-0 .* 3 +\S.*\n$/)
      const details = await getOutput('show', 'cart')
      expect(details.match(/run-\d(?=, requested by)/g)?.sort()).toEqual(OWNERS)
      expect(details).not.toContain('requests')
      expect(JSON.parse(await getOutput('ls', '--json'))).toMatchObject({ held: { length: 4 }, pending: { length: 1 } })
    })

    test('the dashboard lists runs instead of their turns', async () => {
      const url = await serve(createDashboard(await startRuns()))
      const get = async (query: string) => (await send(`${url}/locks.json?${query}`)).body
      expect(await get('search=run-3')).toMatchObject({
        names: 1,
        rows: [{ name: 'cart', waiting: 3 }],
        history: [[expect.any(Number), 1, 3]],
      })
      expect((await get('name=cart')).pending).toHaveLength(3)
      expect((await get('')).rows).toHaveLength(1)
    })
  },
  ['machine', 'network'],
)
