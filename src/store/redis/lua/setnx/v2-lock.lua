-- Defines the halocksmith 2 lock: a string at <prefix><name> that contains its expiry in Unix seconds. Only the state hash identifies the
-- holder. The string cannot, because a halocksmith 2 process overwrites it even when it fails to acquire the lock.

-- Margin for clock skew: a halocksmith 2 process uses its own clock to decide when its lock has expired.
local V2_GRACE_MS = 1000

local function get_v2_key(key)
  local tag = string.sub(key, #V2_PREFIX + 2, -2)
  if tag == '%' then return V2_PREFIX end
  return V2_PREFIX .. string.gsub(string.gsub(string.gsub(tag, '%%7D', '}'), '%%7B', '{'), '%%25', '%%')
end

-- Returns the remaining time of the halocksmith 2 lock in ms, or 0 if there is none. Returns nil and a reason for foreign data.
local function get_v2_ttl(key, state)
  local value = redis.pcall('GETRANGE', get_v2_key(key), 0, 63)
  if type(value) == 'table' then
    if string.find(value.err, 'WRONGTYPE', 1, true) then return nil, 'type' end
    error(value)
  end
  -- A value that ends with the last token was written by this script, so the state hash decides whether the lock is still held.
  -- `revoke` may have skipped tokens since.
  local token = state.token > 0 and tonumber(string.match(value, '%.(%d+)$') or '')
  if value == '' or token == state.token or token == state.token - HANDOFF_TOKENS then return 0 end
  if not string.match(value, '^%s*%d+%.?%d*%s*$') then return nil, 'text' end
  return math.max(0, math.floor(tonumber(value)) * 1000 + V2_GRACE_MS - now)
end

-- Updates the halocksmith 2 lock from the state: held until at least one second after the lease expires, or deleted.
local function sync_v2_lock(key)
  local used, ends, token = unpack(redis.call('HMGET', key, 'used', 'ends', 'token'))
  if not used then
    redis.call('DEL', get_v2_key(key))
    return
  end
  local second = math.floor(tonumber(ends) / 1000) + 2
  redis.call('SET', get_v2_key(key), format_int(second) .. '.' .. token, 'PX', format_int(math.max(1, second * 1000 - now)))
end
