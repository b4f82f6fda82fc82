-- Defines hand_over: does the same as release and pump for the most frequent case. It releases an exclusive lock and grants it to the first in the
-- queue, if that wants it exclusively too, has asked lately and receives the message. In all other cases it returns nil, and nothing has changed.

local function hand_over(key, id, token)
  local queue, waiters = key .. ':queue', key .. ':waiters'
  -- pcall, because an error about the queue must not prevent the release.
  local members = redis.pcall('ZRANGE', queue, 0, 1)
  if members.err and string.find(members.err, 'undeclared', 1, true) then error(members) end
  local member = members[1]
  local heir = member and string.sub(member, 18)
  local waiter = heir and redis.pcall('HGET', waiters, heir)
  if type(waiter) ~= 'string' then return nil end
  local ttl, seen, info = string.match(waiter, '^x %d+ %d+ (%d+) %-?%d+ %d+ (%d+) %d+ p (.*)$')
  if not ttl or now - tonumber(seen) > WAITER_LIFE then return nil end
  local window = math.min(CLAIM_WINDOW, tonumber(ttl))
  -- With a shorter lease, `forewarn` is needed.
  if window < CLAIM_WINDOW / 2 then return nil end
  token = math.max(tonumber(redis.call('HGET', key, 'token')), token) + TOKEN_STEP
  token = token > now_us and string.format('%.0f', token) or now_us_text
  local now_text, window_text = string.sub(server_us_text, 1, -4), string.format('%.0f', window)
  -- The same as in `tell`.
  local session, number = string.match(heir, '^([^.]+)%.(.*)$')
  local words = 'g ' .. number .. ' ' .. token .. ' ' .. now_text .. ' ' .. window_text .. (members[2] and ' 1' or ' 0')
  local receivers = redis.pcall('PUBLISH', INBOX .. redis.sha1hex(session), words .. ' ' .. redis.sha1hex(words .. session))
  if type(receivers) ~= 'number' or receivers == 0 then return nil end
  -- Remove first. That is allowed even if the server's memory is full, and so are all writes of this script after it.
  redis.call('HDEL', key, id)
  redis.call('ZREM', queue, member)
  redis.call('HDEL', waiters, heir)
  redis.call('HSET', key, 'token', token, 'ends', string.format('%.0f', now + window), 'span', window_text, heir, 'x' .. info)
  redis.call('PEXPIRE', key, string.format('%.0f', math.max(window + KEEP_TOKEN, token / 1000 - now + PASSED)))
  return '1'
end
