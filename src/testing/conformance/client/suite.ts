/** Tests for all client adapters, for any test runner. They need a Redis server that nobody else uses. */

import type { RedisClient } from '../../../store/redis/clients/index.js'
import type { ConformanceCase } from '../case.js'
import { commandCases, orderCases } from './cases/commands.js'
import { connectionLossCases, createConnectionCases } from './cases/connections.js'
import { databaseCases } from './cases/databases.js'
import { pubsubCases, receiverCountCases, rejectsSubscribeCase, shardedPubsubCases } from './cases/pubsub.js'
import { type ClientCase, type ClientCases, type ClientUnderTest, waitUntil } from './fixture.js'

export type { ClientUnderTest }

/** How the suite uses the client under test and its server. */
export interface ClientHarness {
  /** Makes an adapter on a new, connected client. Called at least once in every case. */
  make(): Promise<ClientUnderTest>
  /**
   * Sends a command on a separate connection. Cases delete all data of the server and end its other connections. On a Cluster, FLUSHALL and
   * CLIENT must go to every node, with their lists joined; PUBLISH must return the number of receivers on all nodes; other commands go to
   * the node of their first argument.
   */
  command(...args: string[]): Promise<unknown>
  /**
   * Makes the owner of the library's client select another database. Absent: there is only one, or the adapter owns the connection. The
   * case that needs it is skipped then.
   */
  select?(client: ClientUnderTest, database: number): Promise<unknown>
  /** Whether the server is a Cluster. Default false. */
  readonly isCluster?: boolean | undefined
  /** Whether the library sends unanswered commands again after a lost connection. Default false. */
  readonly resends?: boolean | undefined
  /** Whether the library reports no lost connection, so that only a failed command shows it. Default false. */
  readonly silent?: boolean | undefined
  /** Why the library does not keep the order of commands. Default: it does. */
  readonly unordered?: string | undefined
}

/**
 * All cases for implementations of `RedisClient`.
 *
 * @param wake the adapter's property `wake`. If it is `none`, cases that need messages are skipped
 */
export function clientConformance(harness: ClientHarness, wake: RedisClient['wake']): ConformanceCase[] {
  const all = {
    ...commandCases,
    ...createConnectionCases(harness.resends ?? false),
    ...(wake === 'none' ? { 'refuses to subscribe': rejectsSubscribeCase } : {}),
    ...pubsubCases,
    ...(harness.isCluster ? shardedPubsubCases : {}),
    ...databaseCases,
  }
  const skips = new Map(skipped(harness, wake).flatMap(([reason, cases]) => Object.keys(cases).map((name) => [name, reason])))
  return Object.entries(all).map(([name, run]) => ({ name, skip: skips.get(name), run: () => play(harness, run) }))
}

/** Cases that can't be run, with the reason. */
function skipped({ isCluster, unordered, select }: ClientHarness, wake: RedisClient['wake']): [string, ClientCases][] {
  const skips: [string, ClientCases][] = []
  if (unordered !== undefined) skips.push([unordered, orderCases])
  if (isCluster) skips.push(['on a Cluster a client is up while it can reach any node', connectionLossCases])
  if (isCluster) skips.push(['on a Cluster PUBLISH counts who hears on one node only', receiverCountCases])
  if (select === undefined) skips.push(['its owner selects no database', databaseCases])
  if (wake === 'none') skips.push(['its library has no connection that hears messages', { ...pubsubCases, ...shardedPubsubCases }])
  return skips
}

let played = 0

async function play(harness: ClientHarness, run: ClientCase): Promise<void> {
  played += 1
  await harness.command('FLUSHALL')
  const made = await harness.make()
  const cutAll = async (): Promise<void> => {
    // With RESP3 a subscribed connection counts as pubsub, even if it also sends commands.
    await harness.command('CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'yes')
    await harness.command('CLIENT', 'KILL', 'TYPE', 'pubsub', 'SKIPME', 'yes')
  }
  try {
    await waitUntil('the client is up', () => made.client.isUp)
    await run({
      ...made,
      hidesDisconnects: harness.silent ?? false,
      preservesOrder: harness.unordered === undefined,
      channel: `channel${played}`,
      getReceived: ({ received: heard }) => (harness.isCluster ? [...new Set(heard)] : heard),
      command: (...args) => harness.command(...args),
      select: async (database) => harness.select?.(made, database),
      killConnections: cutAll,
    })
  } finally {
    await made.client.close()
    await made.dispose()
  }
}
