-- Defines is_lock_state: whether halocksmith wrote the hash behind `state` (see includes/state), for when the token alone does not prove
-- it. The check does not depend on the clock. It is rarely needed, so the closure is created on demand.
    local function is_timestamp(us)
      return us and us >= MAX_TOKEN_AGE_US and us < 2 ^ 53
    end
    local function is_lock_state()
      if is_timestamp(state.token) and (state.mode == 'x' or state.mode == 'c') and (state.used or 0) > 0
        and state.ends and (state.span or 0) > 0 then
        return true
      end
      local digits = '^%d+$'
      local patterns = {
        token = digits, mode = '^[xc]$', used = digits, limit = digits, ends = digits, span = digits,
        ticket = digits, gone = digits, most = digits, slots = '^a%d+ ',
      }
      local fields, record_count = redis.call('HGETALL', state.key), 0
      for i = 1, #fields, 2 do
        local field, value = fields[i], fields[i + 1]
        if string.find(field, '.', 1, true) and (string.find(value, '^x') or string.find(value, '^[cw]%d+')) then
          record_count = record_count + 1
        elseif not (patterns[field] and string.find(value, patterns[field])) then
          return false
        end
      end
      if #fields == 0 then return true end
      if record_count > 0 then return state.token > 0 or state.gone end
      -- The lock has no holders. The hash has either a queue ticket, or only the last token and a TTL.
      if state.ticket then return is_timestamp(state.ticket) and (is_timestamp(state.token) or redis.call('EXISTS', state.queue) == 1) end
      return #fields == 2 and is_timestamp(state.token) and redis.call('PTTL', state.key) >= 0
    end
