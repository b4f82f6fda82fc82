/** Determines the Redis topology for `doctor`, and connects to the servers that store locks. */

import { BuiltinClient } from '../../../../store/redis/clients/builtin/client.js'
import { ClientError } from '../../../../store/redis/clients/client.js'
import { getHost } from '../../../../store/redis/clients/shared/cluster/cluster-slots.js'
import { isCommandDenied, toClientError } from '../../../../store/redis/clients/shared/library-errors.js'
import type { RedisServers, RedisSettings } from '../../../../store/redis/options/redis-options.js'
import { parseHostPort, type RedisTarget, withAddress } from '../../../../store/redis/options/targets.js'
import { classifyTopology, formatProbeResult, isUnknownTopology, type Topology } from '../../../../store/redis/topology/classify.js'
import { type ProbeResult, probeNodes, type SeedNode } from '../../../../store/redis/topology/probe.js'
import { SentinelResolver } from '../../../../store/redis/topology/sentinel-resolver.js'
import { majoritySize } from '../../../../util/majority.js'
import { systemClock } from '../../../../util/time/clock.js'
import { type Finding, note, problem, unchecked, warning } from '../finding.js'
import { TWO_HOLDERS } from '../losses.js'
import { BEHIND_PROXY_REMEDY, describeProxy } from './proxy.js'

export interface DiscoveredServer extends SeedNode {
  /** The reply to `INFO`, or the error. */
  readonly info: string | ClientError
}

export interface ServerDiscovery {
  readonly servers: readonly DiscoveredServer[]
  readonly findings: Finding[]
  /** Whether a test acquire could succeed. */
  readonly canLock: boolean
  /** Whether the only address leads to a proxy. `servers` then has the proxy itself, if it answers `INFO`. Default: false. */
  readonly isProxy?: boolean
  /** Whether the servers are independent, and a majority grants each lock. Default: false. */
  readonly isQuorum?: boolean
}

const PROBE_TIMEOUT_MS = 5_000
const SETTINGS_RISK = 'The server may evict locks, or lose them on restart.'
const INFO_DENIED_RISK = `Without INFO, no grace period follows a restart or a failover. If that loses locks, ${TWO_HOLDERS}.`
const TOPOLOGY_NAMES: Record<Topology['kind'], string> = {
  single: 'single server',
  quorum: 'quorum of independent servers',
  replicas: 'primary with replicas',
  sentinels: 'Redis Sentinel',
  cluster: 'Redis Cluster',
}

export async function discoverServers({ servers, sentinelName, prefix }: RedisSettings): Promise<ServerDiscovery> {
  const { nodes: targets, option } = servers as RedisServers
  const seeds = targets.map(connect)
  const results = await probeNodes(seeds, {
    timeoutMs: PROBE_TIMEOUT_MS,
    graceMs: PROBE_TIMEOUT_MS,
    clock: systemClock,
    isSufficient: () => false,
  })
  const topology = classifyTopology(results, option === 'sentinels' ? 1 : majoritySize(seeds.length))
  const failures = results.filter(({ reply }) => reply instanceof ClientError)
  // Locks may still work if the servers only deny INFO.
  const isInfoDenied = failures.length > 0 && failures.every(({ reply }) => isCommandDenied(reply as ClientError))

  const mayBeProxy = seeds.length === 1 && (topology.kind === 'single' || isInfoDenied)
  const proxyNotes = mayBeProxy ? await describeProxy(seeds[0] as SeedNode, prefix) : []
  if (proxyNotes.length > 0) return discoverProxy(seeds[0] as SeedNode, proxyNotes, isInfoDenied)

  if (isUnknownTopology(topology)) {
    await closeAll(seeds)
    const finding = isInfoDenied
      ? createInfoDeniedFinding(topology.reason)
      : problem(`cannot use Redis: ${topology.reason}`, 'Lock requests will block or fail.', 'Check the URL, the password and the network.')
    return { servers: [], findings: [finding], canLock: isInfoDenied }
  }
  const findings = [
    note(`${TOPOLOGY_NAMES[topology.kind]}: ${seeds.map(({ label }) => label).join(', ')}`),
    ...failures.map((result) => createUnavailableFinding(result, 'Locking stops if more servers fail.')),
  ]
  const responding = seeds.filter((_, i) => !failures.includes(results[i] as (typeof results)[number]))
  await closeAll(seeds.filter((node) => !responding.includes(node)))
  const [target] = targets as [RedisTarget]
  try {
    if (topology.kind === 'sentinels') {
      const { primary } = servers as RedisServers
      const name = sentinelName ?? (topology.monitoredPrimaries[0] as string)
      const createTarget = (host: string, port: number) => withAddress(primary, host, port)
      const primaryNode = connect(
        await new SentinelResolver({ sentinels: responding, primaryName: name, createTarget }, systemClock).findPrimary(),
      )
      await closeAll(responding)
      findings.push(note(`the primary ${name} is ${primaryNode.label}`))
      return { servers: [await withInfo(primaryNode)], findings, canLock: true }
    }
    if (topology.kind === 'cluster') {
      const [first] = responding as [SeedNode]
      const members = await connectToClusterNodes(first, target)
      await closeAll(responding)
      return { servers: await Promise.all(members.map(withInfo)), findings, canLock: true }
    }
  } catch (error) {
    await closeAll(responding)
    const finding = problem((error as Error).message, 'No lock can be acquired.', 'Check the Redis servers.')
    return { servers: [], findings: [...findings, finding], canLock: false }
  }
  return { servers: await Promise.all(responding.map(withInfo)), findings, canLock: true, isQuorum: topology.kind === 'quorum' }
}

async function discoverProxy(proxy: SeedNode, notes: Finding[], isInfoDenied: boolean): Promise<ServerDiscovery> {
  if (!isInfoDenied) return { servers: [await withInfo(proxy)], findings: notes, canLock: true, isProxy: true }

  await proxy.client.close()
  const skipped = unchecked('the settings of the servers behind the proxy', SETTINGS_RISK, BEHIND_PROXY_REMEDY)
  return { servers: [], findings: [...notes, skipped], canLock: true, isProxy: true }
}

/** The server may be down, or may have responded with an error. */
export function createUnavailableFinding(result: ProbeResult, risk: string): Finding {
  const remedy = 'Start the server, or check the network, the password and the ACL rules.'
  return warning(`a server is unavailable: ${formatProbeResult(result)}`, risk, remedy)
}

export function createInfoDeniedFinding(reason: string): Finding {
  return unchecked(`the server's settings: ${reason}`, INFO_DENIED_RISK, 'Grant the user +info.')
}

function connect({ options, label }: RedisTarget): SeedNode {
  const client = new BuiltinClient({ options, label })
  // Normally a waiting claim keeps the process alive, but there is none yet.
  client.keepProcessAlive(true)
  return { client, label }
}

const closeAll = (nodes: readonly SeedNode[]): Promise<unknown> => Promise.all(nodes.map(({ client }) => client.close()))

/** Connects to all nodes that serve hash slots, and their replicas. Uses a command that locks need too, since others may be denied. */
async function connectToClusterNodes({ client, label }: SeedNode, target: RedisTarget): Promise<SeedNode[]> {
  const ranges = (await client.command(['CLUSTER', 'SLOTS'])) as [
    from: number,
    to: number,
    ...nodes: [host: string | null, port: number][],
  ][]
  const addresses = ranges.flatMap(([, , ...nodes]) => nodes.map(([host, port]) => `${host || getHost(label)}:${port}`))
  return [...new Set(addresses)].flatMap((address) => {
    const endpoint = parseHostPort(address)
    return endpoint === undefined ? [] : [connect(withAddress(target, endpoint.host, endpoint.port))]
  })
}

async function withInfo(node: SeedNode): Promise<DiscoveredServer> {
  try {
    await node.client.whenOpen()
    return { ...node, info: String(await node.client.command(['INFO'])) }
  } catch (error) {
    return { ...node, info: toClientError(error) }
  }
}
