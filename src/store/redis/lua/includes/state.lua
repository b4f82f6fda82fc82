-- Defines the state of a lock: a hash with one field per holder (the claim id, which contains a dot) and these summary fields:
--   token   the last fencing token
--   mode    the mode of the current holders: x exclusive, c counted
--   used    the number of permits in use
--   limit   the limit of counted claims while the lock is in use: see `grant`
--   ends    the expiry of the exclusive holder's lease, or when to look for expired counted holders: see `remove_expired`
--   span    the duration of the exclusive holder's lease, or of the longest lease among counted holders
--   ticket  the last ticket issued, while there is a queue
--   gone    the earliest expiry of a tombstone
--   most    the largest limit of any waiter since the lock was last idle, if it exceeds `limit`
--   slots   the processes that have a share in a pool: see ops/pool

-- How long a tombstone rejects an id that was canceled before its request arrived.
local TOMBSTONE_TTL_MS = 30000

-- tostring() and redis.call() may round large numbers or use exponent notation, and %d truncates to 32 bits on some servers.
local function format_int(n)
  return string.format('%.0f', n)
end

--- @include "includes/records"

-- Lets later writes succeed when the server is out of memory. A script may then write only after it has run a deletion, even one that
-- deleted nothing. Call this before writing for existing holders and waiters, but not for new claims.
local function bypass_oom(key)
  redis.call('HDEL', key, '')
end

local function load_state(key, id)
  local values = redis.call('HMGET', key, 'token', 'mode', 'used', 'limit', 'ends', 'span', 'ticket', 'gone', 'most', id)
  local state = {
    key = key, queue = key .. ':queue', waiters = key .. ':waiters',
    token = tonumber(values[1] or 0) or 0, mode = values[2], used = tonumber(values[3] or 0), limit = tonumber(values[4] or nil),
    ends = tonumber(values[5] or nil), span = tonumber(values[6] or 0), ticket = tonumber(values[7] or nil),
    gone = tonumber(values[8] or nil), most = tonumber(values[9] or 0),
  }
  if not (math.abs(now_us - state.token) < MAX_TOKEN_AGE_US) then
--- @include "includes/foreign-data"
    -- Foreign data is never modified.
    if not is_lock_state() then error({ err = 'FOREIGN hash ' .. key }) end
  end
  state.holder = values[10] and parse_holder(state, values[10]) or nil
  return state
end

-- Sets the state key to expire TOKEN_TTL_MS after its longest lease, and not before the clock has passed its token.
local function refresh_ttl(state, lease)
  local ttl = math.max(lease + TOKEN_TTL_MS, state.token / 1000 - now + CLOCK_MARGIN_MS)
  if state.span <= lease or redis.call('PTTL', state.key) < ttl then
    redis.call('PEXPIRE', state.key, format_int(ttl))
  end
end

-- Writes the summary fields if they have changed. If the lock is idle, deletes everything except the last token.
local function save_state(state)
  if state.used == 0 and not state.ticket then
    state.limit = nil
    redis.call('HDEL', state.key, 'mode', 'used', 'limit', 'ends', 'span', 'most', 'slots')
    if state.span > TOKEN_TTL_MS then
      state.span = 0
      refresh_ttl(state, 0)
    end
  elseif state.dirty and state.used == 0 then
    redis.call('HDEL', state.key, 'mode', 'used', 'ends', 'span')
  elseif state.dirty then
    redis.call('HSET', state.key, 'used', format_int(state.used), 'ends', format_int(state.ends), 'span', format_int(state.span))
  end
  state.dirty = false
end

local function fits(state, mode, permits, limit)
  if state.used == 0 then return true end
  if mode == 'x' or state.mode == 'x' then return false end
  return limit == 0 or state.used + permits <= limit
end

-- Whether any waiter could be granted the lock now.
local function has_capacity(state)
  return state.used == 0 or (state.mode == 'c' and (state.limit == 0 or state.used < math.max(state.limit, state.most)))
end

local function next_token(state)
  return math.max(state.token + TOKEN_STEP, now_us)
end

-- Grants a claim for `lease` ms and returns the fencing token. Claims with different limits are each admitted by their own limit. The state
-- stores the smallest limit, unless more permits than that are in use. The stored limit never changes while there are waiters, because
-- `most` records a waiter's limit only if it exceeds the stored one.
local function grant(state, id, claim, lease)
  local is_first = state.used == 0
  local holder = {
    mode = claim.mode, permits = claim.permits, expires = now + lease, lease = lease, token = next_token(state), info = claim.info,
  }
  state.token = claim.mode == 'c' and holder.token + SPARE_TOKENS or holder.token
  state.mode, state.used = claim.mode, state.used + claim.permits
  state.ends = is_first and holder.expires or math.min(state.ends, holder.expires)
  state.span = is_first and lease or math.max(state.span, lease)
  local fields = {
    'token', format_int(state.token), 'mode', state.mode, 'used', format_int(state.used),
    'ends', format_int(state.ends), 'span', format_int(state.span), id, format_holder(holder),
  }
  local limit_differs = claim.mode == 'c' and state.limit ~= claim.limit
  if limit_differs and (not state.limit or not state.ticket and (claim.limit < state.limit or state.limit < state.used)) then
    state.limit = claim.limit
    fields[13], fields[14] = 'limit', format_int(claim.limit)
  end
  redis.call('HSET', state.key, unpack(fields))
  state.dirty = false
  refresh_ttl(state, lease)
  return holder.token
end

-- Records the last token that a process used for local handoffs under its grant.
local function record_token(state, token)
  if token <= state.token then return end
  state.token = token
  redis.call('HSET', state.key, 'token', format_int(token))
  refresh_ttl(state, state.span)
end

-- Removes a record that its process has not released. An exclusive holder may still be using its reserved tokens, so they are skipped: the
-- clock may not have passed them yet, or may be set back. Counted grants and quorum nodes skip theirs in any case.
local function revoke(state, id, holder)
  redis.call('HDEL', state.key, id)
  if holder.mode == 'x' and not VOTER then record_token(state, holder.token + HANDOFF_TOKENS) end
end

-- Extends the holder's lease to `lease` ms from now. Never shortens a lease.
local function extend(state, id, holder, lease)
  if now + lease > holder.expires then
    holder.expires, holder.lease = now + lease, lease
  end
  if holder.permits == state.used then
    state.ends, state.span = holder.expires, holder.lease
  else
    state.span = math.max(state.span, holder.lease)
  end
  bypass_oom(state.key)
  redis.call('HSET', state.key, id, format_holder(holder), 'ends', format_int(state.ends), 'span', format_int(state.span))
  refresh_ttl(state, holder.lease)
end

-- Whether a deadline that was set at most `span` ms ahead has passed. Also true if it is further ahead: the clock was set back.
local function is_due(deadline, span)
  return deadline and (deadline <= now or deadline - now > span)
end

-- A scan for expired holders reads every holder. With more than MANY_HOLDERS, the next scan waits for 1 ms per HOLDERS_PER_MS holders, but
-- for at most 1% of the longest lease. The cost would otherwise grow with the square of their number.
local MANY_HOLDERS, HOLDERS_PER_MS = 100, 10

-- Whether a scan can be left to a later operation, because no waiter needs the permits of expired holders. It then runs four times per
-- lease. The caller must not refuse a claim without a scan.
local function can_defer_scan(state)
  return state.used > MANY_HOLDERS and not (state.ticket or state.holder) and state.ends <= now and now - state.ends < state.span / 4
end

-- Removes expired holders and tombstones. Reads nothing if the summary fields show that no scan is due.
local function remove_expired(state)
  if not is_due(state.ends, state.span) and not is_due(state.gone, TOMBSTONE_TTL_MS) then return end
  bypass_oom(state.key)
  local fields = redis.call('HGETALL', state.key)
  local used, ends, span, gone, count = 0, nil, 0, nil, 0
  for i = 1, #fields, 2 do
    local id = fields[i]
    if string.find(id, '.', 1, true) then
      local holder = parse_holder(state, fields[i + 1])
      if holder.expires <= now then
        revoke(state, id, holder)
      else
        -- The record changes only if the clock was set back.
        local record = (holder.mode == 'w' or holder.expires == now + holder.lease) and format_holder(holder)
        if record and record ~= fields[i + 1] then redis.call('HSET', state.key, id, record) end
        if holder.mode == 'w' then
          gone = math.min(gone or holder.expires, holder.expires)
        else
          used, ends, span = used + holder.permits, math.min(ends or holder.expires, holder.expires), math.max(span, holder.lease)
          count = count + 1
        end
      end
    end
  end
  if count > MANY_HOLDERS then ends = math.max(ends, now + math.floor(math.min(count / HOLDERS_PER_MS, span / 100))) end
  if gone ~= state.gone then
    redis.call('HDEL', state.key, 'gone')
    if gone then redis.call('HSET', state.key, 'gone', format_int(gone)) end
  end
  local had_long_lease = state.span > math.max(span, TOKEN_TTL_MS)
  state.used, state.ends, state.span, state.gone, state.dirty = used, ends, span, gone, true
  -- Shorten the TTL here: `save_state` can no longer see that it was set for a long lease that has now been removed.
  if had_long_lease then refresh_ttl(state, span) end
  if state.holder and state.holder.expires <= now then state.holder = nil end
  save_state(state)
end
