-- Defines acquire_setnx: acquire (see ops/) for exclusive claims, without a queue.
-- Reply: same as acquire | 5 key reason: the halocksmith 2 lock key contains foreign data

local function acquire_setnx(key, fields)
  local id, queue, claim = parse_claim(fields)
  local state = load_state(key, id)
  remove_expired(state)
  if state.holder then
    if state.holder.mode == 'w' then return '4' end
    extend(state, id, state.holder, claim.ttl)
    sync_v2_lock(key)
    return granted_reply(state.holder.token, claim.ttl, 1)
  end
  local v2_ttl, reason = get_v2_ttl(key, state)
  if not v2_ttl then return { 5, get_v2_key(key), reason } end
  if state.used == 0 and v2_ttl == 0 then
    if not state.ticket then
      local token = grant(state, id, claim, claim.ttl)
      sync_v2_lock(key)
      -- Without a queue it is unknown whether there are waiters. Report that there are, so that no process monopolizes the lock with local
      -- handoffs.
      return granted_reply(token, claim.ttl, 1)
    end
    -- Claims queued by the default protocol take precedence.
    grant_waiters(state)
    if state.used > 0 then sync_v2_lock(key) end
  end
  if queue == '0' then return '2' end
  return '0 0 ' .. format_int(math.max(v2_ttl, state.ends and state.ends - now or 0)) .. ' 2'
end
