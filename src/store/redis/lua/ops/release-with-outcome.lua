-- Defines release_with_outcome, for `once`. Fields: keep(ms) length release outcome
--   keep: for how long new claims get the outcome; length: of the fields for the release, after which the outcome begins
-- Reply: as of release. The outcome is kept only if the lock was held until now

-- The text about a claimant ends like this if the claim wants an outcome.
local WANTS_OUTCOME = '"once"]'

local function release_with_outcome(key, fields)
  local keep_ms, length, rest = string.match(fields, '^(%d+) (%d+) (.*)$')
  local queued = redis.call('HGET', key, 'ticket')
  if release(key, string.sub(rest, 1, tonumber(length))) ~= '1' then return '0' end
  local outcome = key .. ':outcome'
  local before = redis.call('HGET', outcome, 'ticket')
  if not before and redis.call('EXISTS', outcome) == 1 then error({ err = 'FOREIGN hash ' .. outcome }) end
  -- Nobody needs the outcome: there are no waiters, there is no former outcome, and new claims should not get it.
  if keep_ms == '0' and not (queued or before) then return '1' end
  -- The last ticket until now. Claims that were dropped meanwhile and ask again have tickets too.
  local ticket = text(math.max(tonumber(queued or 0), tonumber(before or 0), now_us - 1))
  local ends = text(now + keep_ms)
  redis.call('HSET', outcome, 'text', string.sub(rest, length + 1), 'until', ends, 'ticket', ticket, 'length', ticket .. ' ' .. ends .. ' ' .. keep_ms)
  redis.call('PEXPIRE', outcome, text(math.max(keep_ms, WAITER_LIFE)))
  for _, member in ipairs(redis.call('ZRANGE', key .. ':queue', 0, PUMP_BOUND - 1)) do
    local id = string.sub(member, 18)
    local record = redis.call('HGET', key .. ':waiters', id)
    if record and string.sub(record, -#WANTS_OUTCOME) == WANTS_OUTCOME then tell(key, id, parse_waiter(record).wake, 'c') end
  end
  return '1'
end
