/** The ways in which a single Redis server restarts, is replaced or loses writes. */

import { type DataLoss, type History, NEVER } from '../history.js'
import type { StoreFault } from '../scenario.js'
import type { World } from '../world/world.js'
import type { RedisServer } from './server.js'

/** With `appendfsync everysec`, a crash loses up to two seconds. */
const MAX_AOF_LAG_MS = 2_000
const MAX_REPLICA_LAG_MS = 5_000

export class RedisLosses {
  private isLagging = false

  constructor(
    private readonly world: World,
    private readonly history: History,
    private readonly server: RedisServer,
  ) {
    server.observer = history
  }

  /** Returns false if the fault is of another kind. */
  inject(fault: StoreFault, durationMs: number): boolean {
    const { world, server } = this
    switch (fault) {
      case 'outage':
        this.restart(durationMs)
        return true
      case 'failover':
        this.afterLag(MAX_REPLICA_LAG_MS, () => this.replace('failover', durationMs))
        return true
      case 'replaceServer':
        this.replace('replacement', durationMs)
        return true
      case 'deleteData':
        world.log?.('', 'FAULT all keys are deleted')
        server.flush()
        this.addLoss('flush')
        return true
      case 'evictKey':
        if (server.evictKey()) this.addLoss('eviction')
        return true
      default:
        return false
    }
  }

  private restart(durationMs: number): void {
    const { world, history, server } = this
    const { redis, setup } = history.scenario
    const restartWith = (data: Parameters<RedisServer['restart']>[1]) => {
      server.restart(durationMs, data)
      this.addOutage(durationMs)
      if (data === 'all data') history.losslessChangesMs.push(world.nowMs)
      else this.addLoss('restart')
    }

    if (redis.isDurable) restartWith('all data')
    else if (setup.hasAof) this.afterLag(MAX_AOF_LAG_MS, () => restartWith('an incomplete AOF'))
    else restartWith(world.dice.pick(['a snapshot', 'no data'] as const))
  }

  private replace(kind: 'failover' | 'replacement', durationMs: number): void {
    this.server.replace(durationMs, kind === 'failover' ? 'a lagging replica' : 'an empty server')
    this.addOutage(durationMs)
    this.addLoss(kind)
  }

  /** From now on, no write reaches the copy that `fail` continues with. Another restart in the meantime brings the copy up to date. */
  private afterLag(maxLagMs: number, fail: () => void): void {
    const { world, server } = this
    if (this.isLagging) return
    this.isLagging = true
    const { runId } = server
    server.saveLaggingCopy()
    world.at(world.nowMs + world.dice.logUniform(maxLagMs / 100, maxLagMs), () => {
      this.isLagging = false
      if (server.runId === runId) fail()
    })
  }

  private addOutage(durationMs: number): void {
    const { nowMs } = this.world
    const period = { fromMs: nowMs, untilMs: nowMs + durationMs }
    this.history.outages.push(period)
    this.history.serverFaults.push({ ...period, isDown: true })
  }

  private addLoss(kind: DataLoss['kind']): void {
    const { world, history, server } = this
    const isYoung = kind === 'restart' && !server.hasLoadingPhase
    history.addLoss({ kind, atMs: world.nowMs, recordUsedAtMs: server.readLastUseMs() ?? -NEVER, isYoung })
  }
}
