-- Defines is_ours: whether the hash of `s` (see includes/state) is ours, although its token does not show it. This does not depend on any clock. The
-- function is made only when it is needed, which is rare.
    local function is_time(us)
      return us and us >= AGES and us < 2 ^ 53
    end
    local function is_ours()
      if is_time(s.token) and (s.mode == 'x' or s.mode == 'c') and (s.used or 0) > 0 and s.ends and (s.span or 0) > 0 then return true end
      local digits = '^%d+$'
      local known = {
        token = digits, mode = '^[xc]$', used = digits, limit = digits, ends = digits, span = digits, ticket = digits, gone = digits, most = digits,
      }
      local fields, claims = redis.call('HGETALL', s.key), 0
      for i = 1, #fields, 2 do
        local field, value = fields[i], fields[i + 1]
        if string.find(field, '.', 1, true) and (string.find(value, '^x') or string.find(value, '^[cw]%d+')) then
          claims = claims + 1
        elseif not (known[field] and string.find(value, known[field])) then
          return false
        end
      end
      if #fields == 0 then return true end
      if claims > 0 then return s.token > 0 or s.gone end
      -- Nobody holds the lock. Then there may be a queue, or only the last token, in a key that expires.
      if s.ticket then return is_time(s.ticket) and (is_time(s.token) or redis.call('EXISTS', s.queue) == 1) end
      return #fields == 2 and is_time(s.token) and redis.call('PTTL', s.key) >= 0
    end
