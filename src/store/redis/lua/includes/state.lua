-- Defines the state of one name: a hash with a field for each holder (its id, which has a dot in it), and these fields:
--   token   the last fencing token
--   mode    of the present holders: x exclusive, c counted
--   used    how many permits are in use
--   limit   of counted claims, while the name is in use: see `grant`
--   ends    when the lease of an exclusive holder ends. With counted holders: no lease ends before
--   span    the length of the exclusive holder's lease, or of the longest one of counted holders
--   ticket  the last ticket, while there is a queue
--   gone    when the first mark of a withdrawn id ends
--   most    the largest limit of all waiters since the name is in use, if it is larger than `limit`

-- How long an id is refused that was withdrawn before its request came.
local KEEP_WITHDRAWN = 30000

-- tostring() and redis.call() may round large numbers, or write them with an exponent. %d is cut to 32 bits on some servers.
local function text(n)
  return string.format('%.0f', n)
end

--- @include "includes/records"

-- A token that is less than three years (in us) from now is certainly ours. Others may be ours too, because a server's date can be wrong.
local AGES = 1e14

-- Makes sure that writes succeed although the server's memory is full. Then a script may only write after it has removed something, even if that did
-- not exist. To be called first for holders and waiters, but not for new claims.
local function claim_room(key)
  redis.call('HDEL', key, '')
end

local function load(key, id)
  local f = redis.call('HMGET', key, 'token', 'mode', 'used', 'limit', 'ends', 'span', 'ticket', 'gone', 'most', id)
  local s = {
    key = key, queue = key .. ':queue', waiters = key .. ':waiters',
    token = tonumber(f[1] or 0) or 0, mode = f[2], used = tonumber(f[3] or 0), limit = tonumber(f[4] or nil), ends = tonumber(f[5] or nil),
    span = tonumber(f[6] or 0), ticket = tonumber(f[7] or nil), gone = tonumber(f[8] or nil),
    most = tonumber(f[9] or 0),
  }
  if not (math.abs(now_us - s.token) < AGES) then
--- @include "includes/ours"
    -- Somebody else's data is left as it is.
    if not is_ours() then error({ err = 'FOREIGN hash ' .. key }) end
  end
  s.mine = f[10] and parse_holder(s, f[10]) or nil
  return s
end

-- Sets when the state expires: KEEP_TOKEN after its longest lease, and not before the clock has passed its token.
local function keep(s, lease)
  local ttl = math.max(lease + KEEP_TOKEN, s.token / 1000 - now + PASSED)
  if s.span <= lease or redis.call('PTTL', s.key) < ttl then
    redis.call('PEXPIRE', s.key, text(ttl))
  end
end

-- Writes the summary if it has changed. If nobody uses the name any more, removes everything except the last token.
local function save(s)
  if s.used == 0 and not s.ticket then
    s.limit = nil
    redis.call('HDEL', s.key, 'mode', 'used', 'limit', 'ends', 'span', 'most')
    if s.span > KEEP_TOKEN then
      s.span = 0
      keep(s, 0)
    end
  elseif s.dirty and s.used == 0 then
    redis.call('HDEL', s.key, 'mode', 'used', 'ends', 'span')
  elseif s.dirty then
    redis.call('HSET', s.key, 'used', text(s.used), 'ends', text(s.ends), 'span', text(s.span))
  end
  s.dirty = false
end

local function fits(s, mode, permits, limit)
  if s.used == 0 then return true end
  if mode == 'x' or s.mode == 'x' then return false end
  return limit == 0 or s.used + permits <= limit
end

-- Whether a waiter might be granted the lock now.
local function has_room(s)
  return s.used == 0 or (s.mode == 'c' and (s.limit == 0 or s.used < math.max(s.limit, s.most)))
end

local function next_token(s)
  return math.max(s.token + TOKEN_STEP, now_us)
end

-- Grants a claim for `lease` ms, and returns the fencing token. If claims have different limits, each is admitted by its own. The state has the
-- smallest one, unless more permits are in use. Released versions refuse claims with another limit, even if they wait already. So the limit does not
-- change while somebody waits.
local function grant(s, id, claim, lease)
  local first = s.used == 0
  local holder = {
    mode = claim.mode, permits = claim.permits, expires = now + lease, lease = lease, token = next_token(s), info = claim.info,
  }
  s.token = claim.mode == 'c' and holder.token + SPARE_TOKENS or holder.token
  s.mode, s.used = claim.mode, s.used + claim.permits
  s.ends = first and holder.expires or math.min(s.ends, holder.expires)
  s.span = first and lease or math.max(s.span, lease)
  local fields = { 'token', text(s.token), 'mode', s.mode, 'used', text(s.used), 'ends', text(s.ends), 'span', text(s.span), id, holder_text(holder) }
  local differs = claim.mode == 'c' and s.limit ~= claim.limit
  if differs and (not s.limit or not s.ticket and (claim.limit < s.limit or s.limit < s.used)) then
    s.limit = claim.limit
    fields[13], fields[14] = 'limit', text(claim.limit)
  end
  redis.call('HSET', s.key, unpack(fields))
  s.dirty = false
  keep(s, lease)
  return holder.token
end

-- Notes the last token that a process has used under its grant, after it has handed off the lock among its claims.
local function note_token(s, token)
  if token <= s.token then return end
  s.token = token
  redis.call('HSET', s.key, 'token', text(token))
  keep(s, s.span)
end

-- Makes the lease of holder `h` last `lease` ms from now. Never shortens it.
local function extend(s, id, h, lease)
  if now + lease > h.expires then
    h.expires, h.lease = now + lease, lease
  end
  if h.permits == s.used then
    s.ends, s.span = h.expires, h.lease
  else
    s.span = math.max(s.span, h.lease)
  end
  claim_room(s.key)
  redis.call('HSET', s.key, id, holder_text(h), 'ends', text(s.ends), 'span', text(s.span))
  keep(s, h.lease)
end

-- Whether a time has come that was set at most `span` ms ahead. Also true if it is further ahead, because the clock was set back.
local function is_due(at, span)
  return at and (at <= now or at - now > span)
end

-- Removes all holders whose leases have ended, and old marks of withdrawn ids. Reads nothing if there can't be any.
local function sweep(s)
  if not is_due(s.ends, s.span) and not is_due(s.gone, KEEP_WITHDRAWN) then return end
  claim_room(s.key)
  local fields = redis.call('HGETALL', s.key)
  local used, ends, span, gone = 0, nil, 0, nil
  for i = 1, #fields, 2 do
    local id = fields[i]
    if string.find(id, '.', 1, true) then
      local h = parse_holder(s, fields[i + 1])
      if h.expires <= now then
        redis.call('HDEL', s.key, id)
      else
        -- The text changes only if the clock was set back.
        local record = holder_text(h)
        if record ~= fields[i + 1] then redis.call('HSET', s.key, id, record) end
        if h.mode == 'w' then
          gone = math.min(gone or h.expires, h.expires)
        else
          used, ends, span = used + h.permits, math.min(ends or h.expires, h.expires), math.max(span, h.lease)
        end
      end
    end
  end
  if gone ~= s.gone then
    redis.call('HDEL', s.key, 'gone')
    if gone then redis.call('HSET', s.key, 'gone', text(gone)) end
  end
  local was_long = s.span > math.max(span, KEEP_TOKEN)
  s.used, s.ends, s.span, s.gone, s.dirty = used, ends, span, gone, true
  -- `save` can't tell any more that the state was to be kept for a long lease, which is gone.
  if was_long then keep(s, span) end
  if s.mine and s.mine.expires <= now then s.mine = nil end
  save(s)
end
