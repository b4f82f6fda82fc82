/**
 * Asks whether a connection leads to a single server. A sharding proxy sends a script call to the server of its first key, so the other
 * locks of that call would be kept where nobody looks for them. A proxy can answer HELLO and INFO as it likes, so a script identifies its
 * server, once for each of many hash tags. One more call has no key. twemproxy and Envoy refuse that, whichever servers they have.
 */

import { ClientError, type NodeCommand } from '../clients/client.js'
import { isLoginError } from '../clients/shared/library-errors.js'
import { Keyspace } from './keys.js'
import { ProxyOutageFailure, toStoreFailure } from './replies.js'

/**
 * - `server`: all calls have run on the same server.
 * - `shards`: they have run on several.
 * - `partial outage`: some have run on one server, and a proxy could not deliver others.
 * - `refused`: a call was refused, and there is no sign of a second server.
 */
export type Destination = 'server' | 'shards' | 'partial outage' | 'refused'

/** A server with a quarter of the keys is missed once in 10,000 deployments. */
const TAG_COUNT = 32

/** No other command has a reply that begins like this, so it needs no call ID. */
const ID_PREFIX = 'halocksmith server '

/** Writes nothing, and since Redis 7 adds no entry to the ACL log. For a user without INFO, the address of a table stands in for the run ID. */
const IDENTIFY_SCRIPT = `local info = select(2, pcall(redis.acl_check_cmd, 'INFO')) and redis.pcall('INFO', 'server')
return '${ID_PREFIX}' .. (tostring(info):match('run_id:%w+') or tostring(redis))`

/** Takes one round trip. Resolves to undefined if there was no answer. Never rejects. */
export async function findDestination(send: NodeCommand, prefix: string): Promise<Destination | undefined> {
  const keys = new Keyspace(prefix)
  // The call without a key must have no argument either, because Envoy would take that for a key.
  const calls = [['0'], ...Array.from({ length: TAG_COUNT }, (_, tag) => ['1', keys.graceKey(tag)])]
  const results = await Promise.all(calls.map((args) => identifyServer(send, args)))
  const serverCount = new Set(results.slice(1).filter((result) => result.startsWith(ID_PREFIX))).size

  if (serverCount > 1) return 'shards'
  if (serverCount === 1 && results.includes('outage')) return 'partial outage'
  if (results.includes('refused')) return 'refused'
  return results.every((result) => result.startsWith(ID_PREFIX)) ? 'server' : undefined
}

/** Resolves to the ID of the server, or to `outage`, `refused` or `unknown`. */
async function identifyServer(send: NodeCommand, args: readonly string[]): Promise<string> {
  try {
    const reply = await send(['EVAL', IDENTIFY_SCRIPT, ...args])
    return typeof reply === 'string' && reply.startsWith(ID_PREFIX) ? reply : 'unknown'
  } catch (error) {
    if (!(error instanceof ClientError) || error.code !== 'REPLY') return 'unknown'
    // Only a server checks its ACL, so the call has reached one.
    if (error.replyCode === 'NOPERM') return ID_PREFIX

    const failure = toStoreFailure(error)
    if (failure instanceof ProxyOutageFailure) return 'outage'
    return failure.kind === 'unreachable' || isLoginError(error) ? 'unknown' : 'refused'
  }
}
