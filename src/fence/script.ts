/** The script that compares the token and then runs the caller's script, all in one call. */

/** On the first line of the caller's script, so that the line numbers in its errors stay right. */
const BEFORE = 'local run = function(KEYS, ARGV, ...) '

/**
 * - KEYS: the caller's keys, then their fences in the same order. ARGV: the token, then the caller's arguments.
 * - Returns `{ 0 }` if a fence is higher than the token, else `{ 1, reply }`. An error that the caller's script returns is passed on.
 *
 * Fences are raised before the caller's script runs, because its writes stay even if it fails. A fence lasts a week longer than its key, or
 * a year if the key has no time to live: somebody may delete the key without knowing of the fence.
 *
 * When its memory is full, Redis refuses the first write of a script, unless that is a command such as PEXPIRE which needs no memory. It
 * then allows all further writes. So a script that needs no memory begins with PEXPIRE. Any other must not, or it could write without
 * limit.
 */
const behind = (yearMs: number, weekMs: number, first = ''): string => `
end
local count, keys, args = #KEYS / 2, {}, {}
for i = 1, count do
  keys[i] = KEYS[i]
  if tonumber(ARGV[1]) < tonumber(redis.call('GET', KEYS[count + i]) or 0) then return { 0 } end
end
for i = 2, #ARGV do args[i - 1] = ARGV[i] end
${first}for i = 1, count do redis.call('SET', KEYS[count + i], ARGV[1], 'PX', ${yearMs}) end
local reply = run(keys, args)
for i = 1, count do
  local left = redis.call('PTTL', KEYS[i])
  if left ~= -1 then redis.call('PEXPIRE', KEYS[count + i], math.max(left, 0) + ${weekMs}) end
end
if type(reply) == 'table' and reply.err then return reply end
return { 1, reply }`

const DAY_MS = 24 * 3_600_000
/** No lease may last longer, so no earlier holder is left after this time. */
const YEAR_MS = 366 * DAY_MS
const BEHIND = behind(YEAR_MS, 7 * DAY_MS)
const BEHIND_FREEING = behind(YEAR_MS, 7 * DAY_MS, `redis.call('PEXPIRE', KEYS[count + 1], ${YEAR_MS})\n`)

/** The line with a script's flags, such as `#!lua flags=allow-oom,no-writes`. */
const FIRST_LINE = /^#![^\n]*/
const NO_WRITES = /\bflags=\S*\bno-writes\b/

/** Whether the script has the flag with which the server would refuse the fence's own writes. */
export function hasNoWritesFlag(script: string): boolean {
  return NO_WRITES.test(FIRST_LINE.exec(script)?.[0] ?? '')
}

/**
 * The whole script. The caller's line with flags stays the first one, as the server requires.
 *
 * @param frees the caller's script needs no memory
 */
export function wrapWithFence(script: string, frees = false): string {
  const [firstLine] = FIRST_LINE.exec(script) ?? []
  const begin = firstLine === undefined ? BEFORE + script : `${firstLine}\n${BEFORE}${script.slice(firstLine.length + 1)}`
  return begin + (frees ? BEHIND_FREEING : BEHIND)
}
