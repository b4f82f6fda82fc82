/** Sends releases when the process ends, so that these locks are free at once, and not after their leases. */

import type { RedisClient } from '../clients/client.js'
import { buildScriptCommand, groupByKey, type ScriptOperation } from '../protocol/operations.js'
import type { LuaScript } from '../script.js'

/** Meets all demands that a server may have, because nobody would see its refusal. */
const LAST = { oneNamePerCall: true, declareAllKeys: true, sendFullScript: true }

/**
 * Sends the releases and withdrawals among these operations, once more if the client has sent them already. Not the others: nobody would be
 * there for a lock that is granted now.
 */
export function flushReleasesOnExit(client: RedisClient, script: LuaScript, operations: readonly ScriptOperation[]): void {
  const releases = operations.filter(({ text }) => /^(?:\d+ )?[LD] /.test(text))
  for (const ofOneName of groupByKey(releases)) {
    const args = buildScriptCommand(ofOneName, script, LAST)
    const key = ofOneName[0]?.key
    if (client.sendOnExit === undefined) client.command(args, key).catch(() => {})
    else client.sendOnExit(args, key)
  }
}
