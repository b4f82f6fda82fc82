-- Defines read_result, which fetches a result that reply_with_result has withheld from a claim. Fields: none
-- Reply: { 6, text } the latest result, even if new claims no longer receive it | 7 bytes: it exceeds the reply budget | 8 it is gone

-- How long a withheld result stays available, in ms. The client may have many others to fetch first.
local WITHHELD_TTL = 60000

local function reply_with_result(result_key, text)
  if #text <= reply_budget then
    reply_budget = reply_budget - #text
    return { 6, text }
  end
  local until_ms = tonumber(redis.call('HGET', result_key, 'until') or 0)
  if until_ms - now < WITHHELD_TTL then redis.call('PEXPIRE', result_key, format_int(WITHHELD_TTL)) end
  return '7 ' .. #text
end

local function read_result(key)
  local result_key = key .. ':outcome'
  local text = redis.call('HGET', result_key, 'text')
  if not text then return '8' end
  return reply_with_result(result_key, text)
end
