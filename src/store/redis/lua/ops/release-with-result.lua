-- Defines release_with_result, for `once`. Fields: keep(ms) length release result
--   keep: how long new claims receive the result; length: the length of the release fields, which the result follows directly
-- Reply: same as release. The result is cached only if the lock was still held

-- The `info` of a claim ends with this string if the claim accepts a cached result.
local ONCE_MARKER = '"once"]'

local function release_with_result(key, fields)
  local keep_ms, length, rest = string.match(fields, '^(%d+) (%d+) (.*)$')
  local last_ticket = redis.call('HGET', key, 'ticket')
  if release(key, string.sub(rest, 1, tonumber(length))) ~= '1' then return '0' end
  local result_key = key .. ':outcome'
  local previous_ticket = redis.call('HGET', result_key, 'ticket')
  if not previous_ticket and redis.call('EXISTS', result_key) == 1 then error({ err = 'FOREIGN hash ' .. result_key }) end
  -- Nothing to cache: there are no waiters, no previous result to replace, and new claims are not to receive the result.
  if keep_ms == '0' and not (last_ticket or previous_ticket) then return '1' end
  -- An upper bound on all tickets issued so far, including those of dropped waiters that will poll again.
  local ticket = format_int(math.max(tonumber(last_ticket or 0), tonumber(previous_ticket or 0), now_us - 1))
  local ends = format_int(now + keep_ms)
  redis.call('HSET', result_key, 'text', string.sub(rest, length + 1),
    'until', ends, 'ticket', ticket, 'length', ticket .. ' ' .. ends .. ' ' .. keep_ms)
  redis.call('PEXPIRE', result_key, format_int(math.max(keep_ms, WAITER_TTL)))
  for _, member in ipairs(redis.call('ZRANGE', key .. ':queue', 0, MAX_WAITERS_PER_CALL - 1)) do
    local id = string.sub(member, 18)
    local record = redis.call('HGET', key .. ':waiters', id)
    if record and string.sub(record, -#ONCE_MARKER) == ONCE_MARKER then notify(key, id, parse_waiter(record).wake, 'c') end
  end
  return '1'
end
