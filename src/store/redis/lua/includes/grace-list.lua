-- Defines the update of the list of held locks in the grace record, for all operations of a call. `listed` has the end of each lock's leases,
-- false for a free lock, and true if that has to be read.
  local additions, removals = {}, {}
  for key, lease_end in pairs(listed) do
    local is_free = not lease_end
    if lease_end == true then
      local values = redis.pcall('HMGET', key, 'span', 'token')
      lease_end = tonumber(values[1]) and string.format('%.0f', now + values[1])
      -- The entry of an evicted lock remains for its next claim, because only one of its holders may have learned of the loss.
      is_free = not lease_end and values[2]
    end
    if lease_end then
      additions[#additions + 1], additions[#additions + 2] = key, lease_end
    elseif is_free then
      removals[#removals + 1] = key
    end
  end

  grace_key = grace_key or string.match(next(listed), '^.*{') .. '0}:grace'
  if additions[1] then redis.pcall('HSET', grace_key, unpack(additions)) end
  if removals[1] then redis.pcall('HDEL', grace_key, unpack(removals)) end
