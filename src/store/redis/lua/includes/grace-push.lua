-- Defines `may_have_unaware_holder`. A queue can survive the eviction of its lock, and a notification carries no stamp. Until all processes
-- have verified their locks, a waiter is therefore only prompted to request its grant.
    function may_have_unaware_holder()
      local values = redis.pcall('HMGET', string.match(key, '^.*{') .. '0}:grace', 'stamp', 'awaited', 'called', 'call_ms')
      return not values[1] or (tonumber(values[2]) or 0) > 0 and math.abs(now - values[3]) < tonumber(values[4])
    end
