import { describe, expect, test } from 'vitest'
import { useLocksmiths } from '../../../support/locksmiths.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { startProxy } from '../../../support/servers/proxy.js'
import { IMITATION, TWEMPROXY, useShardingProxy, useShards } from '../../../support/servers/shards.js'
import { settles } from '../../../support/util/settles.js'
import { eventually } from '../../../support/util/until.js'
import { CI_CLIENTS, createNames, findFreeNames, getWorkerArgs } from './applications.js'

/** A process behind a proxy releases its locks as it exits, and no connection of ours keeps it alive. */

const PROGRAM = new URL('exiting-application.mjs', import.meta.url)

const shards = useShards()
const spawnWorker = useWorkers()

describe.each([TWEMPROXY, IMITATION])('behind $name', (kind) => {
  const proxy = useShardingProxy(kind, shards)
  const makeLocksmith = useLocksmiths(proxy)

  describe.each(CI_CLIENTS)('%s', (id) => {
    test.each(['process.exit()', 'closing its client'])('a process that ends by %s leaves its locks free', async (ending) => {
      const names = createNames('order')
      const locksmith = makeLocksmith()
      const relay = await startProxy(proxy)
      const worker = spawnWorker(PROGRAM, { ...getWorkerArgs(id, 'minimal', relay.port), names, ending })
      expect(await worker.next('holding', 20_000)).toMatchObject({ reconnectCount: 0 })
      expect(await findFreeNames(locksmith, names)).toEqual([])

      // A reply to a process that has exited resets the connection, and a proxy then drops the requests that it has not read yet.
      if (ending === 'process.exit()') relay.holdReplies()
      worker.send({ type: 'end' })
      expect(await settles(worker.exited), worker.output).toEqual({ code: 0, signal: null })
      await eventually(async () => expect(await findFreeNames(locksmith, names)).toEqual(names), { timeoutMs: 2_000 })
    })
  })
})
