/** Decides what a Redis server may have lost if its grace record comes from another run. */

import type { GraceRecord, Loss, ServerRules } from '../../grace-record.js'

/** What `lua/ops/check-grace.lua` reads from INFO. A text is `-` if the server does not tell. */
export interface RedisServer {
  /** Changes with each start. The replication ID would not do, because it also changes without a loss. */
  readonly runId: string
  readonly replicationId: string
  /** The replication ID that a replica had before its promotion. A server that loads a snapshot may take that of the snapshot. */
  readonly formerReplicationId: string
  readonly replicaCount: number
  readonly hasAof: boolean
  /** On a Cluster. It survives a restart. */
  readonly nodeId: string
  /** The server's time by which it had started. */
  readonly startedByMs?: number | undefined
  /** Whether it syncs every write to the AOF before it replies. Read only if that decides. */
  readonly isDurable?: boolean
}

export function parseServer(text: string): RedisServer {
  const [runId = '-', replicationId = '-', formerReplicationId = '-', replicaCount, aof, nodeId = '-'] = text.split(' ')
  return { runId, replicationId, formerReplicationId, replicaCount: Number(replicaCount), hasAof: aof === '1', nodeId }
}

/** Whether the server may have loaded its own AOF, so that its settings decide whether it has lost anything. */
export function mayHaveLoadedAof(record: GraceRecord<RedisServer>, server: RedisServer): boolean {
  const hasRestarted = record.server.runId !== server.runId && (server.startedByMs ?? 0) > record.usedMs
  return hasRestarted && record.server.hasAof && server.hasAof && !continuesReplication(record, server)
}

/** @param config the reply to `CONFIG GET *append*`, as a flat list */
export function syncsEveryWrite(config: readonly string[]): boolean {
  const getValue = (name: string) => config[config.indexOf(name) + 1]
  return getValue('appendfsync') === 'always' && getValue('no-appendfsync-on-rewrite') === 'no'
}

export const REDIS_RULES: ServerRules<RedisServer> = {
  isRefreshedByEachCheck: true,
  isSameRun: (record, server) => record.server.runId === server.runId,
  findLoss(record, server): Loss | undefined {
    const former = record.server
    if (former.runId === server.runId || server.isDurable === true) return undefined

    const isOtherNode = former.nodeId !== server.nodeId
    // Another node has the record although it was no replica of its server, so the record's slot was migrated.
    if (!continuesReplication(record, server)) return isOtherNode ? undefined : { cause: 'restart' }

    const wasReplica = isOtherNode || (server.startedByMs ?? Number.POSITIVE_INFINITY) <= record.usedMs
    if (!wasReplica) return { cause: 'restart' }
    // Any replica may have been promoted, so only a write that all of them have acknowledged is certain to be there.
    return { cause: 'failover', minReplicas: Math.max(1, former.replicaCount) }
  },
}

function continuesReplication(record: GraceRecord<RedisServer>, { formerReplicationId }: RedisServer): boolean {
  return formerReplicationId !== '-' && formerReplicationId === record.server.replicationId
}
