/** Finds out what kind of servers the options name, and connects to those that have the locks. */

import { ClientError } from '../../store/redis/clients/client.js'
import { hostOf } from '../../store/redis/clients/common/cluster-slots.js'
import { isDenied, toClientError } from '../../store/redis/clients/common/library-errors.js'
import { createOwnedClient } from '../../store/redis/clients/own/client.js'
import type { RedisSettings, Servers } from '../../store/redis/options/redis-options.js'
import { hostAndPort, type RedisTarget, targetAt } from '../../store/redis/options/servers.js'
import { askNodes, type NamedNode } from '../../store/redis/topology/ask.js'
import { BySentinels } from '../../store/redis/topology/by-sentinels.js'
import { decide, isUndecided, show, type Topology } from '../../store/redis/topology/decide.js'
import { systemClock } from '../../util/clock.js'
import { majorityOf } from '../../util/majority.js'
import { type Finding, note, problem, unseen, warning } from './finding.js'

export interface Server extends NamedNode {
  /** Its reply to `INFO`, or why it gave none. */
  readonly info: string | ClientError
}

export interface Opened {
  readonly servers: readonly Server[]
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

export async function openServers({ servers, sentinelName }: RedisSettings): Promise<Opened> {
  const { nodes: targets, option } = servers as Servers
  const named = targets.map(connect)
  const asked = await askNodes(named, { limitMs: ANSWER_MS, graceMs: ANSWER_MS, clock: systemClock, enough: () => false })
  const found = decide(asked, option === 'sentinels' ? 1 : majorityOf(named.length))
  const silent = asked.filter(({ answer }) => answer instanceof ClientError)
  if (isUndecided(found)) {
    await closeAll(named)
    // If the servers refuse nothing but INFO, locks may still work.
    const mayNotAsk = silent.length > 0 && silent.every(({ answer }) => isDenied(answer as ClientError))
    const finding = mayNotAsk
      ? infoDenied(found.reason)
      : problem(
          `no locks can be had here: ${found.reason}`,
          'Whoever asks for one waits, or fails.',
          'Look at address, password and network.',
        )
    return { servers: [], findings: [finding], canLock: mayNotAsk }
  }
  const findings = [
    note(`${WHAT[found.kind]}: ${named.map(({ describe }) => describe).join(', ')}`),
    ...silent.map((one) =>
      warning(`no answer from ${show(one)}`, 'When more are gone there are no locks.', 'Start it, or look at the network.'),
    ),
  ]
  const answering = named.filter((_, i) => !silent.includes(asked[i] as (typeof asked)[number]))
  await closeAll(named.filter((node) => !answering.includes(node)))
  const [target] = targets as [RedisTarget]
  try {
    if (found.kind === 'sentinels') {
      const { primary } = servers as Servers
      const name = sentinelName ?? (found.watches[0] as string)
      const at = (host: string, port: number) => targetAt(primary, host, port)
      const behind = connect(await new BySentinels({ sentinels: answering, name, targetAt: at }, systemClock).find())
      await closeAll(answering)
      findings.push(note(`the primary ${name} is ${behind.describe}`))
      return { servers: [await withInfo(behind)], findings, canLock: true }
    }
    if (found.kind === 'cluster') {
      const [first] = answering as [NamedNode]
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
export function infoDenied(reason: string): Finding {
  return unseen(`the server's settings: ${reason}`, 'It may evict locks, or forget them in a restart.', 'Grant the user +info.')
}

function connect({ options, describe }: RedisTarget): NamedNode {
  const client = createOwnedClient({ options, describe })
  // Only a waiting claim would keep the process alive, and there is none yet.
  client.keepProcessAlive(true)
  return { client, describe }
}

const closeAll = (nodes: readonly NamedNode[]): Promise<unknown> => Promise.all(nodes.map(({ client }) => client.close()))

/**
 * All nodes of a Cluster that have slots, with their replicas. The command is one that locks need as well, because the user may have no
 * right to others.
 */
async function membersOf({ client, describe }: NamedNode, target: RedisTarget): Promise<NamedNode[]> {
  const ranges = (await client.command(['CLUSTER', 'SLOTS'])) as [
    from: number,
    to: number,
    ...nodes: [host: string | null, port: number][],
  ][]
  const addresses = ranges.flatMap(([, , ...nodes]) => nodes.map(([host, port]) => `${host || hostOf(describe)}:${port}`))
  return [...new Set(addresses)].flatMap((address) => {
    const at = hostAndPort(address)
    return at === undefined ? [] : [connect(targetAt(target, at.host, at.port))]
  })
}

async function withInfo(node: NamedNode): Promise<Server> {
  try {
    await node.client.opened()
    return { ...node, info: String(await node.client.command(['INFO'])) }
  } catch (error) {
    return { ...node, info: toClientError(error) }
  }
}
