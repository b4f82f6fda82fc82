/**
 * Finds the database of a connection on which only commands with a key are safe. The library's word is not enough there: twemproxy can use
 * another database than 0 without telling its clients.
 */

import type { NodeCommand } from '../../client.js'
import { createCallId, ForeignReplyError, isEvalDenied } from '../call-id.js'

/**
 * Returns the call ID and the database, or -1 if the user or the server does not allow the test. MOVE of a key that does not exist writes
 * nothing, but fails if its target is the current database. The error of a server that accepts no writes at the moment is passed on.
 */
const PROBE_SCRIPT = `local absent, may = KEYS[1] .. ':absent', redis.acl_check_cmd
if may and not may('MOVE', absent, '0') or redis.pcall('EXISTS', absent) ~= 0 then return { ARGV[1], -1 } end
for database = 0, math.huge do
  local reply = redis.pcall('MOVE', absent, database)
  if reply ~= 0 then
    if string.find(reply.err, 'are the same', 1, true) then return { ARGV[1], database } end
    for _, code in ipairs({ 'READONLY', 'NOREPLICAS', 'MISCONF' }) do
      if string.find(reply.err, code, 1, true) then return reply end
    end
    return { ARGV[1], -1 }
  end
end`

/**
 * Resolves to undefined if the test is not allowed.
 *
 * @param key the state key of a lock that is about to be used
 */
export async function probeDatabase(send: NodeCommand, key: string): Promise<number | undefined> {
  const id = createCallId()
  const reply = await send(['EVAL', PROBE_SCRIPT, '1', key, id]).catch((error) => (isEvalDenied(error) ? [id, -1] : Promise.reject(error)))
  if (!Array.isArray(reply) || reply[0] !== id) throw new ForeignReplyError()
  const database = Number(reply[1])
  return database < 0 ? undefined : database
}
