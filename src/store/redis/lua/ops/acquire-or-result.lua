-- Defines acquire_or_result, for `once` claims. Fields: same as acquire
-- Reply: same as acquire | { 6, text } the cached result of the last callback. The id then neither holds the lock nor waits
--        | 7 bytes: like 6, but the result exceeds the reply budget. The client fetches it with read_result
--   The cached result is a hash at <key>:outcome:
--     text    the serialized result
--     until   when new claims stop receiving the result
--     ticket  the last ticket issued when the result was written. Claims that were waiting then also receive the result
--     length  `ticket`, `until` and the cache duration in ms. Valid only if the first two match, because builds 2 and 3 of 3.0.0
--             do not write this field

local function acquire_or_result(key, fields)
  -- Returns when new claims stop receiving the result: at most one cache duration from now, in case the clock was set back.
  local function get_expiry(result_key, ends, ticket, length)
    if not ends then return 0 end
    local owner, ms = string.match(length or '', '^(%d+ %d+) (%d+)$')
    -- Without `length`, the ticket approximates the write time. It may be later than that if the clock was behind the tickets.
    local duration = owner == ticket .. ' ' .. ends and tonumber(ms) or math.ceil(ends - ticket / 1000)
    if duration < 0 or ends - now <= duration then return tonumber(ends) end
    ends = format_int(now + duration)
    bypass_oom(result_key)
    redis.call('HSET', result_key, 'until', ends, 'length', ticket .. ' ' .. ends .. ' ' .. format_int(duration))
    redis.call('PEXPIRE', result_key, format_int(math.max(duration, WAITER_TTL)))
    return tonumber(ends)
  end

  local result_key = key .. ':outcome'
  local cached = redis.call('HMGET', result_key, 'text', 'until', 'ticket', 'length')
  -- The key exists; otherwise batch.lua would have called acquire.
  if not cached[3] then error({ err = 'FOREIGN hash ' .. result_key }) end
  local id, _, claim = parse_claim(fields)
  local record = redis.call('HGET', key .. ':waiters', id)
  local ticket = record and parse_waiter(record).ticket or claim.ticket
  if ticket > 0 and ticket <= tonumber(cached[3]) or now < get_expiry(result_key, cached[2], cached[3], cached[4]) then
    if record then dequeue({ queue = key .. ':queue', waiters = key .. ':waiters' }, id, queue_member(ticket, id)) end
    -- The claim may have been granted the lock in the meantime. Release it for the next waiter.
    if ticket > 0 then release(key, id .. ' 0 0 0') end
    return reply_with_result(result_key, cached[1])
  end
  -- The new ticket must exceed the result's ticket even if the clock was set back, or the claim would appear to have waited for it.
  return acquire(key, fields, tonumber(cached[3]))
end
