-- Defines hand_off, which combines release and grant_waiters for the most common case. It releases an exclusive lock and grants it to the
-- next waiter, provided that the waiter is exclusive, has polled recently and receives the notification. In all other cases it returns nil
-- and modifies nothing.

-- used_token: the last token that the holder's process has used for local handoffs, or 0.
local function hand_off(key, id, used_token)
  local queue, waiters = key .. ':queue', key .. ':waiters'
  -- A queue error must not prevent the release. The exception is a server that requires all keys to be declared: the client learns of
  -- that from the error, and repeats the call.
  local members = redis.pcall('ZRANGE', queue, 0, 1)
  local is_undeclared = members.err and string.find(members.err, 'undeclared', 1, true)
  if is_undeclared then error(members) end

  local member = members[1]
  if not member then return nil end

  -- A member consists of a ticket of 16 digits, a space and the id.
  local ID_POSITION = 18
  local next_id = string.sub(member, ID_POSITION)
  local record = redis.pcall('HGET', waiters, next_id)
  if type(record) ~= 'string' then return nil end

  -- The fields are: mode permits limit ttl priority ticket seen since wake info. Only with the wake code `p` does PUBLISH count the
  -- waiter's subscription.
  local SUBSCRIBED_EXCLUSIVE_WAITER = '^x %d+ %d+ (%d+) %-?%d+ %d+ (%d+) %d+ p (.*)$'
  local ttl, seen, info = string.match(record, SUBSCRIBED_EXCLUSIVE_WAITER)
  if not ttl then return nil end

  local idle_ms = now - tonumber(seen)
  local has_stopped_polling = idle_ms > WAITER_TTL
  if has_stopped_polling then return nil end

  local lease = tonumber(ttl)
  if not is_alive(next_id, idle_ms, id) then lease = math.min(CLAIM_WINDOW, lease) end
  -- The other waiters must be told of a short lease: see `notify_short_lease`.
  local is_short_lease = lease < CLAIM_WINDOW / 2
  if is_short_lease or listed and may_have_unaware_holder() then return nil end

  -- The token is the current time, unless the last token has reached that.
  local min_token = math.max(tonumber(redis.call('HGET', key, 'token')), used_token) + TOKEN_STEP
  local token_text = min_token > now_us and string.format('%.0f', min_token) or now_us_text

  -- The notification of a grant, in the format of `notify` and `push_grant`.
  local now_text, lease_text = string.sub(server_us_text, 1, -4), string.format('%.0f', lease)
  local session, sequence = string.match(next_id, '^([^.]+)%.(.*)$')
  local has_waiters = members[2] and ' 1' or ' 0'
  local payload = 'g ' .. sequence .. ' ' .. token_text .. ' ' .. now_text .. ' ' .. lease_text .. has_waiters
  local receivers = redis.pcall('PUBLISH', INBOX .. redis.sha1hex(session), payload .. ' ' .. redis.sha1hex(payload .. session))
  local is_received = type(receivers) == 'number' and receivers > 0
  if not is_received then return nil end

  -- Delete first: deletions are allowed when the server is out of memory, and so are all later writes of this script.
  redis.call('HDEL', key, id)
  redis.call('ZREM', queue, member)
  redis.call('HDEL', waiters, next_id)
  redis.call('HSET', key, 'token', token_text, 'ends', string.format('%.0f', now + lease), 'span', lease_text, next_id, 'x' .. info)
  -- The same TTL as in `refresh_ttl`.
  redis.call('PEXPIRE', key, string.format('%.0f', math.max(lease + TOKEN_TTL_MS, token_text / 1000 - now + CLOCK_MARGIN_MS)))
  return REPLY_DONE
end
