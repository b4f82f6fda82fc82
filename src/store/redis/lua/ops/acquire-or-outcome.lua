-- Defines acquire_or_outcome, for claims of `once`. Fields: as of acquire
-- Reply: as of acquire | { 6, text } the outcome of the last section under this name. Then the id holds nothing, and does not wait
--   The outcome is a hash at <key>:outcome:
--     text    the outcome
--     until   until when new claims get it
--     ticket  the last ticket of the claims that waited when it was written. They get it too
--     length  ticket, until, and for how many ms new claims get it. Counts only if the first two match, because released versions don't write it

local function acquire_or_outcome(key, fields)
  -- Until when new claims get the outcome. If the clock was set back, that is its length from now at most.
  local function told_until(outcome, ends, ticket, length)
    if not ends then return 0 end
    local belongs, ms = string.match(length or '', '^(%d+ %d+) (%d+)$')
    -- Without `length`, the ticket tells when the outcome was written. It may be later, if the clock was behind the tickets.
    local lasts = belongs == ticket .. ' ' .. ends and tonumber(ms) or math.ceil(ends - ticket / 1000)
    if lasts < 0 or ends - now <= lasts then return tonumber(ends) end
    ends = text(now + lasts)
    claim_room(outcome)
    redis.call('HSET', outcome, 'until', ends, 'length', ticket .. ' ' .. ends .. ' ' .. text(lasts))
    redis.call('PEXPIRE', outcome, text(math.max(lasts, WAITER_LIFE)))
    return tonumber(ends)
  end

  local outcome = key .. ':outcome'
  local known = redis.call('HMGET', outcome, 'text', 'until', 'ticket', 'length')
  -- There is a key, or batch.lua would have called acquire.
  if not known[3] then error({ err = 'FOREIGN hash ' .. outcome }) end
  local id, _, claim = parse_claim(fields)
  local record = redis.call('HGET', key .. ':waiters', id)
  local ticket = record and parse_waiter(record).ticket or claim.ticket
  if ticket > 0 and ticket <= tonumber(known[3]) or now < told_until(outcome, known[2], known[3], known[4]) then
    if record then dequeue({ queue = key .. ':queue', waiters = key .. ':waiters' }, id, member_of(ticket, id)) end
    -- The claim may have been granted the lock meanwhile. Release it for the next in the queue.
    if ticket > 0 then release(key, id .. ' 0 0 0') end
    return { 6, known[1] }
  end
  -- The new ticket must be larger than that of the outcome, even if the clock was set back. Otherwise the claim would seem to have waited for it.
  return acquire(key, fields, tonumber(known[3]))
end
