/** Detects a sharding proxy in front of Redis for `doctor`, and finds out what it does not support. */

import type { NodeCommand } from '../../../../store/redis/clients/client.js'
import { isCommandDenied, isProxyOutage, toClientError } from '../../../../store/redis/clients/shared/library-errors.js'
import { withReplyTimeout } from '../../../../store/redis/clients/shared/reply-timeout.js'
import { Keyspace } from '../../../../store/redis/protocol/keys.js'
import { parseScanReply } from '../../../../store/redis/protocol/replies.js'
import { findDestination } from '../../../../store/redis/protocol/single-server-query.js'
import type { SeedNode } from '../../../../store/redis/topology/probe.js'
import { StoreFailure } from '../../../../store/store.js'
import { systemClock } from '../../../../util/time/clock.js'
import { type Finding, note, tradeOff } from '../finding.js'
import { createTestLockName } from '../locks.js'
import { describeLoss } from '../losses.js'

/** The remedy for a check whose command the proxy does not forward. No permission would change that. */
export const BEHIND_PROXY_REMEDY = 'Run doctor with the URL of each server behind the proxy.'

const REPLY_TIMEOUT_MS = 5_000

/**
 * Returns notes about the proxy at a node's address, or none if no proxy was found. Locks work behind a proxy, so these are not warnings.
 * Writes nothing, and never rejects.
 */
export async function describeProxy({ client, label }: SeedNode, prefix: string): Promise<Finding[]> {
  const withTimeout = <T>(reply: Promise<T>) => withReplyTimeout(REPLY_TIMEOUT_MS, systemClock, reply, () => client.reconnect())
  const send: NodeCommand = (args) => withTimeout(client.command(args))
  const keys = new Keyspace(prefix)
  const name = createTestLockName()

  const isProxy = client.isShardingProxy === true || (await routesByKey(send, prefix, keys.stateKey(name)))
  if (!isProxy) return []

  const findings = [
    note(`${label} is a proxy, which may spread the locks over several servers`),
    note('requests for different locks are not batched behind the proxy'),
    tradeOff(
      'there is no grace period behind the proxy',
      describeLoss('A restart, an eviction or a failover', 0),
      'Set appendfsync always and maxmemory-policy noeviction on each server, and protect your data with fencing tokens.',
    ),
  ]
  const subscribing = client.subscribe(keys.inboxChannel(name), { message: () => {}, restored: () => {} })
  if (await isUnsupported(withTimeout(subscribing.then((unsubscribe) => unsubscribe())))) {
    findings.push(note('the proxy does not forward SUBSCRIBE, so waiters get no notifications, and poll'))
  }
  if (await isUnsupported(send(['SCAN', '0', 'COUNT', '1']).then(parseScanReply))) {
    findings.push(note('the proxy does not support SCAN, so listings fail: ls, top, the dashboard and query() without a name'))
  }
  if (await isUnsupported(send(['WAIT', '0', '1']))) {
    findings.push(note('the proxy does not forward WAIT, so requests with minReplicas fail'))
  }
  return findings
}

/** A server without EVAL also refuses a script without keys, so the same command must be accepted with a key. */
async function routesByKey(send: NodeCommand, prefix: string, key: string): Promise<boolean> {
  const destination = await findDestination(send, prefix)
  if (destination === undefined || destination === 'server') return false

  return send(['EVAL', 'return 1', '1', key]).then(
    () => true,
    (error) => isProxyOutage(toClientError(error).message),
  )
}

async function isUnsupported(reply: Promise<unknown>): Promise<boolean> {
  try {
    await reply
    return false
  } catch (error) {
    if (error instanceof StoreFailure) return error.kind === 'refused'
    // Only a server checks its ACL, so the proxy has forwarded a command that fails with NOPERM.
    const clientError = toClientError(error)
    return isCommandDenied(clientError) && clientError.replyCode !== 'NOPERM'
  }
}
