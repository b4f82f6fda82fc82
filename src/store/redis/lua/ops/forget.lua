-- Defines forget. Fields: none | =text
--   =text: discard the cached result only if it equals this string
-- Reply: 1 new claims no longer receive the result | 0 no result was cached for new claims. Claims that were waiting when the result was
--        written still receive it

local function forget(key, fields)
  local result_key = key .. ':outcome'
  local until_ms, ticket = unpack(redis.call('HMGET', result_key, 'until', 'ticket'))
  -- There is no cached result, or the hash is foreign data.
  if not ticket then return '0' end
  if fields ~= '' and fields ~= '=' .. redis.call('HGET', result_key, 'text') then return '0' end
  redis.call('HDEL', result_key, 'until')
  redis.call('PEXPIRE', result_key, format_int(WAITER_TTL))
  return until_ms and tonumber(until_ms) > now and '1' or '0'
end
