-- Defines steal, which takes the lock from its holders. Fields: same as acquire, for an exclusive claim
-- Reply: same as acquire; always granted unless the id was canceled. The previous holders are notified that their state has changed

local function steal(key, fields)
  local id, _, claim = parse_claim(fields)
  local state = load_state(key, id)
  if state.holder and state.holder.expires > now then return acquire(key, fields) end
  remove_holders(state)
  return granted_reply(grant(state, id, claim, claim.ttl), claim.ttl, state.ticket and redis.call('EXISTS', state.queue) or 0)
end
