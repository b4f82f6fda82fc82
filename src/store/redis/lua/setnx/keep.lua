-- Defines renew_beside, release_beside, force_release_beside: the operations of these names (see ops/), which also change the lock of halocksmith 2.

local function renew_beside(key, fields)
  local reply = renew(key, fields)
  if reply == '1' then show(key) end
  return reply
end

-- Does not look at the lock of halocksmith 2: while the state says that we hold the lock, we may remove it.
local function release_beside(key, fields)
  local reply = release(key, fields)
  if reply == '1' then show(key) end
  return reply
end

-- Takes the lock from a process of halocksmith 2 too, which gets no message.
local function force_release_beside(key, fields)
  local removed = force_release(key, fields)
  -- A process of halocksmith 2 has no id.
  if fields ~= '' then
    if removed ~= '0' then show(key) end
    return removed
  end
  local value = redis.pcall('GETRANGE', old_key(key), 0, 63)
  if type(value) ~= 'string' or value == '' then return removed end
  show(key)
  return removed == '0' and '1' or removed
end
