/** A test cannot set the clock of a running server, so it shifts the stored timestamps instead, which has the same effect. */

/**
 * Shifts every timestamp in a lock's state and cached result, in the format that the Lua scripts write: times by ARGV[1] ms, tokens and
 * tickets by ARGV[2] µs.
 */
const SHIFT_SCRIPT = `
local key, by, by_us = KEYS[1], tonumber(ARGV[1]), tonumber(ARGV[2])
local function moved(text) return string.format('%.0f', tonumber(text) + by) end
local function moved_us(text) return string.format('%.0f', tonumber(text) + by_us) end
local function each(hash, change)
  local fields = redis.call('HGETALL', hash)
  for i = 1, #fields, 2 do
    local value = change(fields[i], fields[i + 1])
    if value then redis.call('HSET', hash, fields[i], value) end
  end
end
each(key, function(field, value)
  if field == 'ends' or field == 'gone' then return moved(value) end
  if field == 'token' or field == 'ticket' then return moved_us(value) end
  local permits, expires, lease, token, info = string.match(value, '^c(%d+) (%d+) (%d+) (%d+) (.*)$')
  if permits and string.find(field, '.', 1, true) then
    return table.concat({ 'c' .. permits, moved(expires), lease, moved_us(token), info }, ' ')
  end
  if string.match(value, '^w%d+$') then return 'w' .. moved(string.sub(value, 2)) end
end)
each(key .. ':waiters', function(_, value)
  local head, ticket, seen, since, rest = string.match(value, '^(%a %d+ %d+ %d+ %-?%d+) (%d+) (%d+) (%d+) (.*)$')
  return table.concat({ head, moved_us(ticket), moved(seen), moved(since), rest }, ' ')
end)
local queue = redis.call('ZRANGE', key .. ':queue', 0, -1, 'WITHSCORES')
for i = 1, #queue, 2 do
  redis.call('ZREM', key .. ':queue', queue[i])
  redis.call('ZADD', key .. ':queue', queue[i + 1], string.format('%016.0f', tonumber(string.sub(queue[i], 1, 16)) + by_us) .. string.sub(queue[i], 17))
end
each(key .. ':outcome', function(field, value)
  if field == 'until' then return moved(value) end
  if field == 'ticket' then return moved_us(value) end
  local ticket, ends, length = string.match(value, '^(%d+) (%d+) (%d+)$')
  if field == 'length' then return table.concat({ moved_us(ticket), moved(ends), length }, ' ') end
end)
for _, each_key in ipairs({ key, key .. ':queue', key .. ':waiters', key .. ':outcome' }) do
  local left = redis.call('PTTL', each_key)
  if left > 0 then redis.call('PEXPIRE', each_key, string.format('%.0f', left + by)) end
end`

interface CommandSender {
  command(...args: readonly (string | number)[]): Promise<unknown>
}

/**
 * Simulates, for one lock, that the server's clock steps back by `byMs` (forward if negative).
 *
 * @param keepsTokens does not shift tokens and tickets. In a quorum, they come from the clients' clocks
 */
export async function stepClockBack(server: CommandSender, stateKey: string, byMs: number, keepsTokens = false): Promise<void> {
  await server.command('EVAL', SHIFT_SCRIPT, 1, stateKey, byMs, keepsTokens ? 0 : byMs * 1_000)
}
