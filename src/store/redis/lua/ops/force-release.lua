-- Defines force_release. Fields: none | id: remove only this holder, or this share of a pool
-- Reply: the number of holders removed. Each is notified that its state has changed

-- Removes all holders, or only `only_id`. Returns how many of them had an unexpired lease.
local function remove_holders(state, only_id)
  local removed, permits = 0, 0
  local pool_id, slot = string.match(only_id or '', '^(pool%.%d+)%.(%a)$')
  -- Reading all holders for each of many would take quadratic time.
  local only_field = pool_id or only_id
  local fields = only_field and { only_field, redis.call('HMGET', state.key, only_field)[1] } or redis.call('HGETALL', state.key)
  for i = 1, #fields, 2 do
    local id = fields[i]
    if fields[i + 1] and string.find(id, '.', 1, true) then
      local holder = parse_holder(state, fields[i + 1])
      if id == pool_id then
        bypass_oom(state.key)
        permits = -change_share(state.key, id, holder, slot, nil, '')
        removed = permits > 0 and holder.expires > now and 1 or 0
      elseif holder.mode ~= 'w' then
        revoke(state, id, holder)
        permits = permits + holder.permits
        if holder.expires > now and string.find(id, '^pool%.') then
          removed = removed + select(2, string.gsub(holder.info, ';', ''))
        elseif holder.expires > now then
          removed = removed + 1
          notify(state.key, id, 'c', 'c')
        end
      end
    end
  end
  if only_id then
    state.used, state.dirty = state.used - permits, permits > 0
  elseif #fields > 0 then
    state.used, state.ends, state.span, state.dirty = 0, nil, 0, true
  end
  return removed
end

local function force_release(key, fields)
  local state = load_state(key, '-')
  local removed = remove_holders(state, fields ~= '' and fields or nil)
  if state.dirty then
    -- Ignore queue errors: the waiters get them on their next poll.
    pcall(grant_waiters, state)
    save_state(state)
  end
  return format_int(removed)
end
