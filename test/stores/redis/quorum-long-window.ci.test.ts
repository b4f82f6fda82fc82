import { spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { useWorkers } from '../../support/processes/processes.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { testLongWindow } from '../../support/store/long-window-suite.js'

useWorkers()
const clocks = useMachineClocks()
const serverClocks = useMachineClocks()

testLongWindow(async (skip) => {
  const { nodes } = await startQuorumServers(3, skip, serverClocks.env)
  let elapsedMs = 0
  return {
    start: () => spawnLockWorker({ locksmith: { nodes } }, { env: clocks.env }),
    skip(ms) {
      elapsedMs += ms
      serverClocks.set({ wall: elapsedMs })
      clocks.set({ wall: elapsedMs, paused: -elapsedMs })
    },
    getRealMs: () => performance.now(),
    isQuorum: true,
  }
})
