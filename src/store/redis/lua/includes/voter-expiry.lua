-- Defines `refresh_voter`, which lets the voter record outlast the longest lease that is allowed, which is a year.
--
-- A record that halocksmith 3.3 or earlier wrote can still stand for such a lease. It does not say when that was announced, but each
-- announcement set its TTL to 30 days. Such a TTL therefore gives the time, which is saved as `marked`. Without permission for PTTL, that
-- time is now.
local DAY_MS = 86400000
local function refresh_voter(key, ttl)
  ttl = tonumber(ttl) or -1
  if ttl ~= -2 and ttl < 31 * DAY_MS then
    redis.pcall('HSET', key, 'marked', string.format('%.0f', ttl < 0 and now or math.min(now, now + ttl - 30 * DAY_MS)))
  end
  redis.pcall('PEXPIRE', key, string.format('%.0f', 400 * DAY_MS))
end
