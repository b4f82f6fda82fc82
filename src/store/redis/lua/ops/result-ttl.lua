-- Defines result_ttl. Fields: none
-- Reply: for how many ms new claims still receive the cached result, or 0

local function result_ttl(key)
  local until_ms = tonumber(redis.pcall('HMGET', key .. ':outcome', 'until')[1] or 0) or 0
  return format_int(math.max(0, until_ms - now))
end
