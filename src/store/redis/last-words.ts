/** Sends releases when the process ends, so that these locks are free at once, and not after their leases. */

import { argumentsOf, byKey, type Operation } from './call.js'
import type { RedisClient } from './clients/client.js'
import type { Script } from './script.js'

/** Meets all demands that a server may have, because nobody would see its refusal. */
const LAST = { oneName: true, allKeys: true, fullText: true }

/**
 * Sends the releases and withdrawals among these operations, once more if the client has sent them already. Not the others: nobody would be
 * there for a lock that is granted now.
 */
export function sendLast(client: RedisClient, script: Script, operations: readonly Operation[]): void {
  const releases = operations.filter(({ text }) => /^(?:\d+ )?[LD] /.test(text))
  for (const ofOneName of byKey(releases)) {
    const args = argumentsOf(ofOneName, script, LAST)
    const key = ofOneName[0]?.key
    if (client.commandLast === undefined) client.command(args, key).catch(() => {})
    else client.commandLast(args, key)
  }
}
