-- Defines force_release. Fields: none | id: take the lock only from this holder
-- Reply: how many holders were removed. Each gets a message that its state has changed

-- Removes all holders, or only one. Returns how many of them still held the lock.
local function take_away(s, only)
  local removed, permits = 0, 0
  local fields = redis.call('HGETALL', s.key)
  for i = 1, #fields, 2 do
    local id = fields[i]
    if string.find(id, '.', 1, true) then
      local h = parse_holder(s, fields[i + 1])
      if h.mode ~= 'w' and (not only or id == only) then
        redis.call('HDEL', s.key, id)
        permits = permits + h.permits
        if h.expires > now then
          removed = removed + 1
          tell(s.key, id, 'c', 'c')
        end
      end
    end
  end
  if only then
    s.used, s.dirty = s.used - permits, permits > 0
  elseif #fields > 0 then
    s.used, s.ends, s.span, s.dirty = 0, nil, 0, true
  end
  return removed
end

local function force_release(key, fields)
  local s = load(key, '-')
  local removed = take_away(s, fields ~= '' and fields or nil)
  if s.dirty then
    -- Ignore errors about the queue. Its waiters will get them.
    pcall(pump, s)
    save(s)
  end
  return text(removed)
end
