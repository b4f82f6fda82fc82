-- Defines hand_off, which combines release and grant_waiters for the most common case. It releases an exclusive lock and grants it to the
-- next waiter, provided that the waiter is exclusive, has polled recently and receives the notification. In all other cases it returns nil
-- and modifies nothing.

local function hand_off(key, id, token)
  local queue, waiters = key .. ':queue', key .. ':waiters'
  -- Use pcall: a queue error must not prevent the release.
  local members = redis.pcall('ZRANGE', queue, 0, 1)
  if members.err and string.find(members.err, 'undeclared', 1, true) then error(members) end
  local member = members[1]
  local next_id = member and string.sub(member, 18)
  local record = next_id and redis.pcall('HGET', waiters, next_id)
  if type(record) ~= 'string' then return nil end
  local ttl, seen, info = string.match(record, '^x %d+ %d+ (%d+) %-?%d+ %d+ (%d+) %d+ p (.*)$')
  local idle_ms = seen and now - tonumber(seen)
  if not idle_ms or idle_ms > WAITER_TTL then return nil end
  local lease = is_alive(next_id, idle_ms, id) and tonumber(ttl) or math.min(CLAIM_WINDOW, tonumber(ttl))
  -- A shorter lease requires `notify_short_lease`.
  if lease < CLAIM_WINDOW / 2 then return nil end
  token = math.max(tonumber(redis.call('HGET', key, 'token')), token) + TOKEN_STEP
  token = token > now_us and string.format('%.0f', token) or now_us_text
  local now_text, lease_text = string.sub(server_us_text, 1, -4), string.format('%.0f', lease)
  -- Same message format as in `notify`.
  local session, sequence = string.match(next_id, '^([^.]+)%.(.*)$')
  local payload = 'g ' .. sequence .. ' ' .. token .. ' ' .. now_text .. ' ' .. lease_text .. (members[2] and ' 1' or ' 0')
  local receivers = redis.pcall('PUBLISH', INBOX .. redis.sha1hex(session), payload .. ' ' .. redis.sha1hex(payload .. session))
  if type(receivers) ~= 'number' or receivers == 0 then return nil end
  -- Delete first: deletions are allowed when the server is out of memory, and so are all later writes of this script.
  redis.call('HDEL', key, id)
  redis.call('ZREM', queue, member)
  redis.call('HDEL', waiters, next_id)
  redis.call('HSET', key, 'token', token, 'ends', string.format('%.0f', now + lease), 'span', lease_text, next_id, 'x' .. info)
  redis.call('PEXPIRE', key, string.format('%.0f', math.max(lease + TOKEN_TTL_MS, token / 1000 - now + CLOCK_MARGIN_MS)))
  return '1'
end
