-- Defines the update of a lock's entry in the grace record: see includes/grace-stamp. A held lock has one, with the latest end of its leases.
    local list_key = grace_key or string.match(key, '^.*{') .. '0}:grace'
    local values = redis.pcall('HMGET', key, 'span', 'token')
    local longest_lease = tonumber(values[1])
    if longest_lease then
      redis.pcall('HSET', list_key, key, string.format('%.0f', now + longest_lease))
    elseif values[2] then
      -- The entry of an evicted lock remains for its next claim, because only one of its holders may have learned of the loss.
      redis.pcall('HDEL', list_key, key)
    end
