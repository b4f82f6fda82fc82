/** Finds out what kind of servers the options name, and connects to those that have the locks. */

import { createBuiltinClient } from '../../../store/redis/clients/builtin/client.js'
import { ClientError } from '../../../store/redis/clients/client.js'
import { getHost } from '../../../store/redis/clients/shared/cluster/cluster-slots.js'
import { isCommandDenied, toClientError } from '../../../store/redis/clients/shared/library-errors.js'
import type { RedisServers, RedisSettings } from '../../../store/redis/options/redis-options.js'
import { parseHostPort, type RedisTarget, withAddress } from '../../../store/redis/options/targets.js'
import { classifyTopology, formatProbeResult, isUnknownTopology, type Topology } from '../../../store/redis/topology/classify.js'
import { probeNodes, type SeedNode } from '../../../store/redis/topology/probe.js'
import { SentinelResolver } from '../../../store/redis/topology/sentinel-resolver.js'
import { majoritySize } from '../../../util/majority.js'
import { systemClock } from '../../../util/time/clock.js'
import { type Finding, note, problem, unchecked, warning } from './finding.js'

export interface DiscoveredServer extends SeedNode {
  /** Its reply to `INFO`, or why it gave none. */
  readonly info: string | ClientError
}

export interface ServerDiscovery {
  readonly servers: readonly DiscoveredServer[]
  readonly findings: Finding[]
  /** Whether it is worth trying a lock. */
  readonly canLock: boolean
}

const ANSWER_MS = 5_000
const WHAT: Record<Topology['kind'], string> = {
  single: 'one server',
  quorum: 'independent servers, of which a majority decides',
  replicas: 'a primary and its replicas',
  sentinels: 'sentinels',
  cluster: 'a Cluster',
}

export async function discoverServers({ servers, sentinelName }: RedisSettings): Promise<ServerDiscovery> {
  const { nodes: targets, option } = servers as RedisServers
  const named = targets.map(connect)
  const asked = await probeNodes(named, { timeoutMs: ANSWER_MS, graceMs: ANSWER_MS, clock: systemClock, isSufficient: () => false })
  const found = classifyTopology(asked, option === 'sentinels' ? 1 : majoritySize(named.length))
  const silent = asked.filter(({ reply: answer }) => answer instanceof ClientError)
  if (isUnknownTopology(found)) {
    await closeAll(named)
    // If the servers refuse nothing but INFO, locks may still work.
    const mayNotAsk = silent.length > 0 && silent.every(({ reply: answer }) => isCommandDenied(answer as ClientError))
    const finding = mayNotAsk
      ? createInfoDeniedFinding(found.reason)
      : problem(
          `no locks can be had here: ${found.reason}`,
          'Whoever asks for one waits, or fails.',
          'Look at address, password and network.',
        )
    return { servers: [], findings: [finding], canLock: mayNotAsk }
  }
  const findings = [
    note(`${WHAT[found.kind]}: ${named.map(({ label: describe }) => describe).join(', ')}`),
    ...silent.map((one) =>
      warning(`no answer from ${formatProbeResult(one)}`, 'When more are gone there are no locks.', 'Start it, or look at the network.'),
    ),
  ]
  const answering = named.filter((_, i) => !silent.includes(asked[i] as (typeof asked)[number]))
  await closeAll(named.filter((node) => !answering.includes(node)))
  const [target] = targets as [RedisTarget]
  try {
    if (found.kind === 'sentinels') {
      const { primary } = servers as RedisServers
      const name = sentinelName ?? (found.monitoredPrimaries[0] as string)
      const at = (host: string, port: number) => withAddress(primary, host, port)
      const behind = connect(
        await new SentinelResolver({ sentinels: answering, primaryName: name, createTarget: at }, systemClock).findPrimary(),
      )
      await closeAll(answering)
      findings.push(note(`the primary ${name} is ${behind.label}`))
      return { servers: [await withInfo(behind)], findings, canLock: true }
    }
    if (found.kind === 'cluster') {
      const [first] = answering as [SeedNode]
      const all = await membersOf(first, target)
      await closeAll(answering)
      return { servers: await Promise.all(all.map(withInfo)), findings, canLock: true }
    }
  } catch (error) {
    await closeAll(answering)
    return {
      servers: [],
      findings: [...findings, problem((error as Error).message, 'There are no locks.', 'Look at the servers.')],
      canLock: false,
    }
  }
  return { servers: await Promise.all(answering.map(withInfo)), findings, canLock: true }
}

/** The finding for a server that forbids `INFO`. */
export function createInfoDeniedFinding(reason: string): Finding {
  return unchecked(`the server's settings: ${reason}`, 'It may evict locks, or forget them in a restart.', 'Grant the user +info.')
}

function connect({ options, label: describe }: RedisTarget): SeedNode {
  const client = createBuiltinClient({ options, label: describe })
  // Only a waiting claim would keep the process alive, and there is none yet.
  client.keepProcessAlive(true)
  return { client, label: describe }
}

const closeAll = (nodes: readonly SeedNode[]): Promise<unknown> => Promise.all(nodes.map(({ client }) => client.close()))

/**
 * All nodes of a Cluster that have slots, with their replicas. The command is one that locks need as well, because the user may have no
 * right to others.
 */
async function membersOf({ client, label: describe }: SeedNode, target: RedisTarget): Promise<SeedNode[]> {
  const ranges = (await client.command(['CLUSTER', 'SLOTS'])) as [
    from: number,
    to: number,
    ...nodes: [host: string | null, port: number][],
  ][]
  const addresses = ranges.flatMap(([, , ...nodes]) => nodes.map(([host, port]) => `${host || getHost(describe)}:${port}`))
  return [...new Set(addresses)].flatMap((address) => {
    const at = parseHostPort(address)
    return at === undefined ? [] : [connect(withAddress(target, at.host, at.port))]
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
