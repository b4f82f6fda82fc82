-- Defines `reply` for the most frequent cases of acquire and steal (see ops/): nobody else holds or wants the name, or the claim has to wait
-- (short/wait), or there is a lock of halocksmith 2: 5 key. In all other cases it stays nil, and nothing has changed.
  local behind_id = string.find(operation, ' ', 3)
  local id, claim = string.sub(operation, 3, behind_id - 1), string.sub(operation, behind_id)
  if claim ~= same_claim then
    same_claim, keep_ms = claim, nil
    mode, permits, limit, ttl, place, info = string.match(claim, '^ (%a) (%d+) (%d+) (%d+) %S+ (%d+) [01] %S (.*)$')
    lease_ends = mode and string.format('%.0f', now + ttl)
    holder = mode and 'x' .. info
  end
  local state = mode and not no_memory and redis.pcall('HMGET', key, 'token', 'ends', 'ticket', id)
  if state and state[1] ~= token_read then token_read, token_number = state[1], tonumber(state[1] or 0) end
  local last = state and not state.err and token_number
  local is_recent = last and last >= period and last < period + PERIOD
  if last and place == '0' and not (is_recent or state[4]) then
    -- If all keys had to be declared, the server does not allow to read this one.
    local old = OLD_PREFIX and #KEYS == #ARGV and string.sub(key, #OLD_PREFIX + 2, -2)
    if old and string.find(old, '%', 1, true) then
      old = old == '%' and '' or (string.gsub(string.gsub(string.gsub(old, '%%7D', '}'), '%%7B', '{'), '%%25', '%%'))
    end
    old = old and OLD_PREFIX .. old
    -- A new name has neither key, and one command is enough to know that.
    if state[1] or redis.pcall('EXISTS', key, old or key) ~= 0 then
      local value = old and redis.pcall('GETRANGE', old, 0, 63)
      -- If it ends with our last token, the protocol `setnx` has written it, and the state says who holds the lock.
      if type(value) == 'string' and value ~= '' and string.match(value, '%.(%d+)$') ~= state[1] then
        reply = { 5, old }
      elseif state[1] and not (math.abs(now_us - last) < 1e14) or not state[1] and redis.pcall('EXISTS', key) ~= 0 then
        -- This may be somebody else's hash. `load` finds out.
        last = nil
      end
    end
  end
  if last and state[2] and letter == 'A' and not (reply or state[4] or VOTER) then
--- @include "short/wait"
  elseif last and place == '0' and not (reply or state[2] or state[3] or state[4]) then
    local token, token_text = now_us, now_us_text
    if last + TOKEN_STEP > now_us then
      token = last + TOKEN_STEP
      token_text = string.format('%.0f', token)
    end
    local written
    if mode == 'x' then
      written = redis.pcall('HSET', key, 'token', token_text, 'mode', 'x', 'used', '1', 'ends', lease_ends, 'span', ttl, id, holder)
    else
      local record = 'c' .. permits .. ' ' .. lease_ends .. ' ' .. ttl .. ' ' .. token_text .. ' ' .. info
      last = string.format('%.0f', token + SPARE_TOKENS)
      written = redis.pcall('HSET', key, 'token', last, 'mode', 'c', 'used', permits, 'ends', lease_ends, 'span', ttl, id, record, 'limit', limit)
    end
    -- The state need not expire later (see PERIOD), unless the lease is 100 s or longer.
    local stays = is_recent and #ttl < 6 and not VOTER
    if not stays then keep_ms = keep_ms or string.format('%.0f', ttl + KEEP_TOKEN) end
    if type(written) == 'number' and (stays or redis.pcall('PEXPIRE', key, keep_ms) == 1) then
      -- A token that is ahead of the clock must be kept until the clock has passed it: see `keep`.
      if token / 1000 - now > KEEP_TOKEN then
        redis.pcall('PEXPIRE', key, string.format('%.0f', token / 1000 - now + ttl + PASSED))
      end
      reply = '1 ' .. token_text .. ' ' .. ttl .. ' 0'
    end
  end
