-- Defines downgrade. Fields: id token
--   token: the last token used under the grant
-- Reply: 1 the id is now a reader | 0 the id does not hold the lock | 3 limit: the lock is in use as a semaphore; nothing changed

local function downgrade(key, fields)
  local id, token = string.match(fields, '^(%S+) (%d+)$')
  local state = load_state(key, id)
  local holder = state.holder
  if not holder or holder.mode == 'w' or holder.expires <= now then return '0' end
  if holder.mode == 'c' then return '1' end
  if state.limit and state.limit ~= 0 and is_limit_in_use(state) then return '3 ' .. format_int(state.limit) end
  bypass_oom(key)
  record_token(state, tonumber(token))
  holder.mode, holder.token = 'c', math.max(holder.token, tonumber(token))
  state.mode, state.limit = 'c', 0
  redis.call('HSET', key, 'mode', 'c', 'limit', '0', id, format_holder(holder))
  -- Ignore queue errors: the waiters get them on their next poll.
  pcall(grant_waiters, state)
  save_state(state)
  return '1'
end
