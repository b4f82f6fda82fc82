-- Defines the texts for holders and waiters. `info` is the claimant's own text and comes last. The first letter of a holder is its mode, without a
-- blank after it:
--   x info                                  exclusive. The rest is in the summary of the state: ends, span, token
--   c permits expires lease token info      counted: a semaphore or a reader. Times are in ms
--   w expires                               an id that was withdrawn before its request came. It holds nothing
-- waiter: mode permits limit ttl priority ticket seen since wake info
--   seen, since: when it has last asked, and when it came
--   wake: as in ops/acquire. An s is followed by the node on which the session has subscribed

local function holder_text(h)
  if h.mode == 'x' then return 'x' .. h.info end
  if h.mode == 'w' then return 'w' .. text(h.expires) end
  return string.format('c%.0f %.0f %.0f %.0f ', h.permits, h.expires, h.lease, h.token) .. h.info
end

-- If the server's clock was set back, a lease would last too long. So it ends after its length from now at the latest.
local function parse_holder(s, record)
  local mode = string.sub(record, 1, 1)
  if mode == 'x' then
    return { mode = 'x', permits = 1, expires = math.min(s.ends, now + s.span), lease = s.span, token = s.token, info = string.sub(record, 2) }
  elseif mode == 'w' then
    return { mode = 'w', permits = 0, expires = math.min(tonumber(string.sub(record, 2)), now + KEEP_WITHDRAWN) }
  end
  local permits, expires, lease, token, info = string.match(record, '^c(%d+) (%d+) (%d+) (%d+) (.*)$')
  lease = tonumber(lease)
  expires = math.min(tonumber(expires), now + lease)
  return { mode = 'c', permits = tonumber(permits), expires = expires, lease = lease, token = tonumber(token), info = info }
end

local function waiter_text(w)
  return string.format(
    '%s %.0f %.0f %.0f %.0f %.0f %.0f %.0f %s ', w.mode, w.permits, w.limit, w.ttl, w.priority, w.ticket, w.seen, w.since, w.wake) .. w.info
end

local function parse_waiter(record)
  local mode, permits, limit, ttl, priority, ticket, seen, since, wake, info =
    string.match(record, '^(%a) (%d+) (%d+) (%d+) (%-?%d+) (%d+) (%d+) (%d+) (%S+) (.*)$')
  return {
    mode = mode, permits = tonumber(permits), limit = tonumber(limit), ttl = tonumber(ttl), priority = tonumber(priority),
    ticket = tonumber(ticket), seen = tonumber(seen), since = tonumber(since), wake = wake, info = info,
  }
end
