/** Sends pending releases when the process exits, so that their locks are free immediately instead of when the leases expire. */

import type { RedisClient } from '../clients/client.js'
import { buildScriptCommand, groupByKey, type ScriptOperation } from '../protocol/operations.js'
import type { LuaScript } from '../script.js'

/** Assumes every server quirk, because the process can no longer react to an error reply. */
const ALL_QUIRKS = { oneNamePerCall: true, declareAllKeys: true, sendFullScript: true }

/**
 * Sends the releases and cancellations among `operations`, even those that the client has already sent. Other operations are dropped: a
 * lock granted now would have no holder.
 */
export function flushReleasesOnExit(client: RedisClient, script: LuaScript, operations: readonly ScriptOperation[]): void {
  const releases = operations.filter(({ text }) => /^(?:\d+ )?[LD] /.test(text))
  for (const group of groupByKey(releases)) {
    const args = buildScriptCommand(group, script, ALL_QUIRKS)
    const key = group[0]?.key
    if (client.sendOnExit === undefined) client.command(args, key).catch(() => {})
    else client.sendOnExit(args, key)
  }
}
