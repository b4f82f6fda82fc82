/** One Redis server or a quorum, and the faults of its servers. */

import type { LocksmithOptions } from '../../../src/index.js'
import { majoritySize } from '../../../src/util/majority.js'
import { type History, NEVER } from '../history.js'
import type { PlannedFailure, StoreFault } from '../scenario.js'
import type { SimulatedStore } from '../store.js'
import { Link } from '../world/network.js'
import type { Package } from '../world/package.js'
import { Throughput } from '../world/throughput.js'
import type { Period, World } from '../world/world.js'
import { RedisLosses } from './losses.js'
import type { LuaHost } from './lua-host.js'
import { RedisServer } from './server.js'
import { SimulatedSocket } from './socket.js'

/** docs/redis-topologies.md, for leases of up to 30 seconds. It begins when a process finds the server without its data. */
export const QUARANTINE_MS = 31_000

export class RedisDeployment implements SimulatedStore {
  private readonly servers: readonly RedisServer[]
  /** The servers that faults affect. */
  private readonly faulty: readonly RedisServer[]
  /** Undefined for a quorum. */
  private readonly losses: RedisLosses | undefined
  private readonly paths = new Map<Link, Link[]>()
  /** For each server that has lost data, when its shortest quarantine ends. */
  private readonly quarantineEndsMs = new Map<RedisServer, number>()

  constructor(
    private readonly world: World,
    host: LuaHost,
    private readonly history: History,
  ) {
    const { dice } = world
    const { redis, faultsEndMs, eventFaults, messageFaults, overload, setup } = history.scenario
    const { serverCount, isNewQuorum, impairsMinority } = redis
    const settings = serverCount > 1 ? redis : { ...redis, ...setup, hasReplica: eventFaults.includes('failover') }
    this.servers = Array.from({ length: serverCount }, (_, index) => {
      const throughput = overload && new Throughput(world, overload.operationMs)
      return new RedisServer(world, host, index + 1, settings, throughput)
    })
    this.losses = serverCount > 1 ? undefined : new RedisLosses(world, history, this.servers[0] as RedisServer)
    this.faulty = impairsMinority ? dice.shuffle(this.servers).slice(majoritySize(serverCount)) : this.servers
    for (const server of serverCount > 1 ? this.servers : []) {
      server.clockOffsetMs += dice.between(-100_000, 100_000)
      if (!isNewQuorum) server.writeVoterRecord()
    }
    // Any fault can keep a new quorum from being admitted at once.
    if (isNewQuorum && (eventFaults.length > 0 || Object.values(messageFaults).some(Boolean)))
      history.serverFaults.push({ fromMs: 0, untilMs: NEVER })
    for (const server of redis.isDurable ? [] : this.faulty) world.at(dice.between(0, faultsEndMs / 2), () => server.save())
    for (const failure of redis.failures) world.at(failure.atMs, () => this.fail(failure))
    for (const [index, atMs] of redis.rollingRestartsMs.entries()) {
      world.at(atMs, () => this.servers[index]?.restart(dice.logUniform(60, 3_000), 'no data'))
    }
  }

  open(_: Package, link: Link): LocksmithOptions {
    const { servers, history } = this
    const paths = servers.length === 1 ? [link] : servers.map((server) => this.createPath(link, server))
    const repliesMs = servers.map(() => Number.NEGATIVE_INFINITY)
    this.paths.set(link, paths)
    link.process.connect = ({ host, onread }) => {
      const index = servers.findIndex(({ name }) => name === host)
      return new SimulatedSocket(paths[index] as Link, servers[index] as RedisServer, onread, () => {
        repliesMs[index] = link.process.nowMs
        // A quorum has responded when a majority has.
        const atMs = repliesMs.toSorted((a, b) => b - a)[majoritySize(servers.length) - 1] as number
        if (atMs <= (link.repliesMs.at(-1) ?? 0)) return
        link.repliesMs.push(atMs)
        if (atMs < link.process.nowMs) link.majoritiesMs.push(link.process.nowMs)
      })
    }
    return history.scenario.store === 'redis' ? { url: 'redis://r1' } : { nodes: servers.map(({ name }) => `${name}:6379`) }
  }

  inject(fault: StoreFault, durationMs: number, link: Link): void {
    if (this.losses?.inject(fault, durationMs)) return

    const { world, history, faulty } = this
    const { dice, nowMs } = world
    const server = dice.pick(faulty)
    const period = { fromMs: nowMs, untilMs: nowMs + durationMs }
    const log = (text: string) => world.log?.('', `FAULT ${server.name} ${text}`)
    switch (fault) {
      case 'outage':
        return this.restart(dice.chance(0.3) ? faulty : [server], period)
      case 'hang':
        server.hungUntilMs = Math.max(server.hungUntilMs, period.untilMs)
        this.faults.push(period)
        return log(`hangs for ${durationMs.toFixed(0)} ms`)
      case 'slowServer':
        server.slowdown = { untilMs: period.untilMs, latencyMs: dice.logUniform(20, 3_000) }
        this.faults.push({ ...period, untilMs: period.untilMs + server.slowdown.latencyMs })
        return log(`adds ${server.slowdown.latencyMs.toFixed(0)} ms to each message for ${durationMs.toFixed(0)} ms`)
      case 'partitionServer':
        return this.paths.get(link)?.[this.servers.indexOf(server)]?.partition(durationMs)
      case 'flushScripts':
        server.scripts.clear()
        return log('forgets its scripts')
      case 'setServerClockBack':
      case 'setServerClockForward': {
        const byMs = (fault === 'setServerClockBack' ? -1 : 1) * dice.logUniform(200, 200_000)
        server.clockOffsetMs += byMs
        history.clockChanges.push({ atMs: nowMs, byMs })
        return log(`has its clock set by ${byMs.toFixed(0)} ms`)
      }
      case 'deleteData':
        for (const one of this.servers) one.flush()
        history.deletionsMs.push(nowMs)
        history.serverFaults.push({ fromMs: nowMs, untilMs: NEVER })
        return world.log?.('', 'FAULT all keys are deleted')
    }
  }

  private fail({ index, atMs, kind, durationMs = NEVER }: PlannedFailure): void {
    const server = this.servers[index] as RedisServer
    this.history.failuresMs.push(atMs)
    if (kind === 'stop') return server.stop()
    if (kind !== 'hang') return server.restart(durationMs, kind)
    this.world.log?.('', `FAULT ${server.name} hangs`)
    server.hungUntilMs = atMs + durationMs
  }

  private get faults(): Period[] {
    return this.faulty === this.servers ? this.history.serverFaults : this.history.minorityFaults
  }

  private createPath(link: Link, server: RedisServer): Link {
    const faults = this.faulty === this.servers ? link.process.disturbances : this.history.minorityFaults
    const latencyMs = link.latencyMs * this.world.dice.pick([1, this.world.dice.between(0.2, 1)])
    return new Link(link.process, link.scenario, latencyMs, [], { parent: link, faults: this.faulty.includes(server) ? faults : undefined })
  }

  private restart(servers: readonly RedisServer[], period: Period): void {
    const { world, history } = this
    const { isDurable } = history.scenario.redis
    const durationMs = period.untilMs - period.fromMs
    for (const server of servers) server.restart(durationMs, isDurable ? 'all data' : world.dice.pick(['a snapshot', 'no data'] as const))
    const isOutage = servers.length > this.servers.length - majoritySize(this.servers.length)
    if (isOutage) history.outages.push(period)
    const fault = { ...period, isDown: true }
    this.faults.push(isDurable ? fault : { ...fault, untilMs: NEVER })
    if (isDurable) return
    history.partialLossesMs.push(world.nowMs)
    // Servers count as having lost their data at the same time if none of their quarantines has ended.
    for (const server of servers) this.quarantineEndsMs.set(server, period.untilMs + QUARANTINE_MS)
    if ([...this.quarantineEndsMs.values()].filter((endMs) => endMs > world.nowMs).length >= majoritySize(this.servers.length))
      history.deletionsMs.push(world.nowMs)
  }
}
