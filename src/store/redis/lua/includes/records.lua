-- Defines the record formats of holders and waiters. `info` is an opaque string from the client and always comes last. A holder record
-- starts with its mode letter, with no space after it:
--   x info                                  exclusive. The other values are fields of the state hash: ends, span, token
--   c permits expires lease token info      counted: a semaphore holder or a reader. Times are in ms
--   w expires                               tombstone of an id that was canceled before its request arrived. It holds no permits
-- Waiter record: mode permits limit ttl priority ticket seen since wake info
--   seen, since: when the waiter last polled, and when it joined the queue
--   wake: see ops/acquire. `s` is followed by the id of the node on which the session is subscribed

local function format_holder(holder)
  if holder.mode == 'x' then return 'x' .. holder.info end
  if holder.mode == 'w' then return 'w' .. format_int(holder.expires) end
  return string.format('c%.0f %.0f %.0f %.0f ', holder.permits, holder.expires, holder.lease, holder.token) .. holder.info
end

-- Caps the expiry at one lease from now. Otherwise a lease would last too long after the server clock was set back.
local function parse_holder(state, record)
  local mode = string.sub(record, 1, 1)
  if mode == 'x' then
    return {
      mode = 'x', permits = 1, expires = math.min(state.ends, now + state.span), lease = state.span, token = state.token,
      info = string.sub(record, 2),
    }
  elseif mode == 'w' then
    return { mode = 'w', permits = 0, expires = math.min(tonumber(string.sub(record, 2)), now + TOMBSTONE_TTL_MS) }
  end
  local permits, expires, lease, token, info = string.match(record, '^c(%d+) (%d+) (%d+) (%d+) (.*)$')
  lease = tonumber(lease)
  expires = math.min(tonumber(expires), now + lease)
  return { mode = 'c', permits = tonumber(permits), expires = expires, lease = lease, token = tonumber(token), info = info }
end

local function format_waiter(waiter)
  return string.format('%s %.0f %.0f %.0f %.0f %.0f %.0f %.0f %s ',
    waiter.mode, waiter.permits, waiter.limit, waiter.ttl, waiter.priority, waiter.ticket, waiter.seen, waiter.since, waiter.wake
  ) .. waiter.info
end

local function parse_waiter(record)
  local mode, permits, limit, ttl, priority, ticket, seen, since, wake, info =
    string.match(record, '^(%a) (%d+) (%d+) (%d+) (%-?%d+) (%d+) (%d+) (%d+) (%S+) (.*)$')
  return {
    mode = mode, permits = tonumber(permits), limit = tonumber(limit), ttl = tonumber(ttl), priority = tonumber(priority),
    ticket = tonumber(ticket), seen = tonumber(seen), since = tonumber(since), wake = wake, info = info,
  }
end
