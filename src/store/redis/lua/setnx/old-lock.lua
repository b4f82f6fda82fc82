-- Defines the lock of halocksmith 2: a text at <prefix><name>, the Unix second in which it ends. Only the state says who holds a lock. The text does
-- not, because a process of halocksmith 2 overwrites it even if it does not get the lock.

-- A margin, because a process of halocksmith 2 decides by its own clock when such a lock has ended.
local GRACE = 1000

local function old_key(key)
  local tag = string.sub(key, #OLD_PREFIX + 2, -2)
  if tag == '%' then return OLD_PREFIX end
  return OLD_PREFIX .. string.gsub(string.gsub(string.gsub(tag, '%%7D', '}'), '%%7B', '{'), '%%25', '%%')
end

-- For how many ms such a lock still excludes others; 0: there is none. Returns nil and the reason if there is something else.
local function old_lock(key, s)
  local value = redis.pcall('GETRANGE', old_key(key), 0, 63)
  if type(value) == 'table' then
    if string.find(value.err, 'WRONGTYPE', 1, true) then return nil, 'type' end
    error(value)
  end
  -- We have written this text at the last grant. The state says whether the lock is still held.
  if value == '' or (s.token > 0 and string.match(value, '%.(%d+)$') == text(s.token)) then return 0 end
  if not string.match(value, '^%s*%d+%.?%d*%s*$') then return nil, 'text' end
  return math.max(0, math.floor(tonumber(value)) * 1000 + GRACE - now)
end

-- Writes the lock of halocksmith 2 by the state: held until at least a second after the lease, or free.
local function show(key)
  local used, ends, token = unpack(redis.call('HMGET', key, 'used', 'ends', 'token'))
  if not used then
    redis.call('DEL', old_key(key))
    return
  end
  local second = math.floor(tonumber(ends) / 1000) + 2
  redis.call('SET', old_key(key), text(second) .. '.' .. token, 'PX', text(math.max(1, second * 1000 - now)))
end
