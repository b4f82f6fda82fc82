-- Defines renew_setnx, release_setnx and force_release_setnx: wrappers of the operations in ops/ that also update the halocksmith 2 lock.

local function renew_setnx(key, fields)
  local reply = renew(key, fields)
  if reply ~= '0' then sync_v2_lock(key) end
  return reply
end

-- Does not read the halocksmith 2 key: it may be deleted whenever the state shows that this claim holds the lock.
local function release_setnx(key, fields)
  local reply = release(key, fields)
  if reply == '1' then sync_v2_lock(key) end
  return reply
end

-- Also takes the lock from a halocksmith 2 process, which is not notified.
local function force_release_setnx(key, fields)
  local removed = force_release(key, fields)
  -- A halocksmith 2 process has no id, so it cannot be the requested holder.
  if fields ~= '' then
    if removed ~= '0' then sync_v2_lock(key) end
    return removed
  end
  local value = redis.pcall('GETRANGE', get_v2_key(key), 0, 63)
  if type(value) ~= 'string' or value == '' then return removed end
  sync_v2_lock(key)
  return removed == '0' and '1' or removed
end
