/** Wraps a Lua script in a fencing token check, so that the check and the script run atomically in one call. */

/** Placed on the first line of the wrapped script, so that the line numbers in its errors stay correct. */
const PROLOGUE = 'local run = function(KEYS, ARGV, ...) '

/**
 * - KEYS: the data keys, then their fence keys in the same order. ARGV: the token, the arguments of the wrapped script, and the call ID.
 * - Returns `{ id, 0 }` if any fence is larger than the token, otherwise `{ id, 1, reply }`. Error replies of the wrapped script pass
 *   through.
 *
 * The fences are raised before the wrapped script runs, because its writes persist even if it fails. A fence key expires a week after its
 * data key, or after a year if the data key has no TTL, because a client that is unaware of the fence may delete the data key.
 *
 * When out of memory, Redis rejects the first write of a script unless the command allocates nothing, like `PEXPIRE`, and after that allows
 * all writes. A script that allocates no memory therefore starts with `PEXPIRE`. Other scripts must not, or they could write without limit.
 */
const createEpilogue = (firstWrite: string): string => `
end
local id = table.remove(ARGV)
local count, keys, args = #KEYS / 2, {}, {}
for i = 1, count do
  keys[i] = KEYS[i]
  if tonumber(ARGV[1]) < tonumber(redis.call('GET', KEYS[count + i]) or 0) then return { id, 0 } end
end
for i = 2, #ARGV do args[i - 1] = ARGV[i] end
${firstWrite}for i = 1, count do redis.call('SET', KEYS[count + i], ARGV[1], 'PX', ${YEAR_MS}) end
local reply = run(keys, args)
for i = 1, count do
  local left = redis.call('PTTL', KEYS[i])
  if left ~= -1 then redis.call('PEXPIRE', KEYS[count + i], math.max(left, 0) + ${WEEK_MS}) end
end
if type(reply) == 'table' and reply.err then return reply end
return { id, 1, reply }`

const DAY_MS = 24 * 3_600_000
/** The maximum lease duration, so no earlier holder remains after this time. */
const YEAR_MS = 366 * DAY_MS
const WEEK_MS = 7 * DAY_MS
const OOM_FIRST_WRITE = `redis.call('PEXPIRE', KEYS[count + 1], ${YEAR_MS})\n`

/** The line that declares a script's flags, such as `#!lua flags=allow-oom,no-writes`. */
const SHEBANG = /^#![^\n]*/
const NO_WRITES = /\bflags=\S*\bno-writes\b/

/** Whether the script declares `no-writes`, which would make the server reject the write to the fence key. */
export function hasNoWritesFlag(script: string): boolean {
  return NO_WRITES.test(SHEBANG.exec(script)?.[0] ?? '')
}

/** A shebang line stays first, as the server requires. @param allowsOom whether the wrapped script allocates no memory */
export function wrapWithFence(script: string, allowsOom = false): string {
  const [shebang] = SHEBANG.exec(script) ?? []
  const body = shebang === undefined ? PROLOGUE + script : `${shebang}\n${PROLOGUE}${script.slice(shebang.length + 1)}`
  return body + createEpilogue(allowsOom ? OOM_FIRST_WRITE : '')
}
