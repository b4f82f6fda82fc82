/**
 * Finds the database of a connection that may lead to twemproxy, where only commands with a key are safe. The library's word is not enough:
 * that proxy can use another database than 0 without telling its clients.
 */

import type { NodeCommand } from '../../client.js'
import { createCallId, ForeignReplyError, isEvalDenied } from '../call-id.js'

/** `fixed`: scripts cannot select a database, so the application cannot either. `unknown`: the user or the server allows no MOVE now. */
export type ProbedDatabase = number | 'fixed' | 'unknown'

/** Returns the call ID and the result. MOVE of a key that does not exist writes nothing, but fails if its target is the current database. */
const PROBE_SCRIPT = `local absent, may = KEYS[1] .. ':absent', redis.acl_check_cmd
if may and not may('SELECT', '0') then return { ARGV[1], 'fixed' } end
local result = 'unknown'
if (not may or may('MOVE', absent, '0')) and redis.pcall('EXISTS', absent) == 0 then
  for database = 0, math.huge do
    local reply = redis.pcall('MOVE', absent, database)
    if reply ~= 0 then
      if type(reply) == 'table' and string.find(reply.err, 'are the same', 1, true) then result = database end
      break
    end
  end
end
return { ARGV[1], redis.pcall('SELECT', '0').err and 'fixed' or result }`

/** @param key a key that the user may access, such as the state key of a lock that is about to be used */
export async function probeDatabase(send: NodeCommand, key: string): Promise<ProbedDatabase> {
  const id = createCallId()
  const reply = await send(['EVAL', PROBE_SCRIPT, '1', key, id]).catch((error) => {
    if (!isEvalDenied(error)) throw error
    return [id, 'fixed']
  })
  if (!Array.isArray(reply) || reply[0] !== id) throw new ForeignReplyError()
  const result: unknown = reply[1]
  return result === 'fixed' || result === 'unknown' ? result : Number(result)
}
