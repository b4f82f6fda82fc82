-- Defines acquire. Fields: id mode permits limit ttl priority ticket queue(0|1|2:token:sent|3:token:sent) wake info
--   queue: 0 try once; 1 wait; 2 yield a grant with at most this token to the head of the queue, then wait; 3 only yield. The token
--          prevents a delayed request from yielding a later grant. sent (optional): a server time in ms from before the request was sent
--   wake: p PUBLISH, c PUBLISH on a Cluster, s SPUBLISH, - none
-- Reply: 1 token lease has-waiters(0|1): granted | 0 ticket ms-until-next-expiry waiter-count: queued | 2: busy | 3 limit: the lock is used
--        both by readers and as a semaphore | 4: the id was already canceled

local function parse_claim(fields)
  local id, mode, permits, limit, ttl, priority, ticket, queue, wake, info =
    string.match(fields, '^(%S+) (%a) (%d+) (%d+) (%d+) (%-?%d+) (%d+) (%S+) (%S) (.*)$')
  local action, max_token, sent = string.match(queue, '^(%d):?(%d*):?(%d*)$')
  return id, action, {
    mode = mode, permits = tonumber(permits), limit = tonumber(limit), ttl = tonumber(ttl), priority = tonumber(priority),
    ticket = tonumber(ticket), wake = wake, info = info, max_token = tonumber(max_token ~= '' and max_token or nil), sent = sent ~= '' and sent or now,
  }
end

local function granted_reply(token, lease, has_waiters)
  return table.concat({ '1', format_int(token), format_int(lease), has_waiters }, ' ')
end

local function waiting_reply(state, ticket, waiter_count)
  return table.concat({
    '0', format_int(ticket), format_int(state.ends and math.max(0, state.ends - now) or CLAIM_WINDOW), waiter_count,
  }, ' ')
end

-- Used on a quorum when too few nodes granted the same claim. Revokes the grant and grants the lock to the head of the queue, which is the
-- same claim on every node and may be this claim.
local function yield_grant(state, id, claim, requeue)
  redis.call('HDEL', state.key, id)
  state.used, state.holder, state.dirty = state.used - state.holder.permits, nil, true
  local ticket, waiter_count
  if requeue then ticket, waiter_count = enqueue(state, id, claim) end
  local token, has_waiters = grant_waiters(state, id, claim.ttl)
  save_state(state)
  if not requeue then return '2' end
  if token then return granted_reply(token, claim.ttl, has_waiters) end
  return waiting_reply(state, ticket, waiter_count)
end

-- after_ticket: a new ticket must be greater than this value.
local function acquire(key, fields, after_ticket)
  local id, queue, claim = parse_claim(fields)
  claim.after_ticket = after_ticket or 0
  local state = load_state(key, id)
  local has_room = state.limit == claim.limit and fits(state, claim.mode, claim.permits, claim.limit)
  if not (has_room and can_defer_scan(state)) then remove_expired(state) end
  if state.holder and state.holder.mode == 'w' then return '4' end
  if state.holder and claim.max_token and state.holder.token <= claim.max_token then
    -- A process that has restored the lock may rely on this grant. It leaves a tombstone, and a yield expires before that does.
    local is_canceled = now - claim.sent >= TOMBSTONE_TTL_MS or redis.call('HGET', key, id .. '.yield')
    if not is_canceled then return yield_grant(state, id, claim, queue == '2') end
  end
  if queue == '3' then return '2' end
  if state.holder then
    -- The claim already holds the lock, but the reply or notification was lost.
    extend(state, id, state.holder, claim.ttl)
    -- Check the queue key, because `ticket` is only removed by the next call of grant_waiters.
    return granted_reply(state.holder.token, claim.ttl, state.ticket and redis.call('EXISTS', state.queue) or 0)
  end
  if oom_error and claim.ticket == 0 and not redis.call('HGET', state.waiters, id) then error(oom_error) end
  if not state.ticket and claim.ticket > 0 and redis.call('EXISTS', state.queue) == 1 then
    -- The state key was deleted or evicted, but the queue was not. Restore `ticket`, or the next claim would jump the queue.
    state.ticket = claim.ticket
    bypass_oom(key)
    redis.call('HSET', state.key, 'ticket', format_int(state.ticket))
  end
  if state.ticket and state.used == 0 then
    -- The lock is free but has a queue, so a lease has just expired. Grant the lock to the next waiter.
    local token, has_waiters = grant_waiters(state, id, claim.ttl)
    if token then return granted_reply(token, claim.ttl, has_waiters) end
  end
  if claim.mode == 'c' and state.limit and state.limit ~= claim.limit then
    if not is_limit_in_use(state) then
      state.limit = nil
    elseif state.limit == 0 or claim.limit == 0 then
      return '3 ' .. format_int(state.limit)
    end
  end
  if not state.ticket and fits(state, claim.mode, claim.permits, claim.limit) then
    return granted_reply(grant(state, id, claim, claim.ttl), claim.ttl, 0)
  end
  if queue == '0' and not (state.ticket and has_capacity(state)) then
    return '2'
  end
  -- Enqueue first, so that priority and ticket decide which claim is granted the lock. It may be this claim.
  local ticket, waiter_count = enqueue(state, id, claim)
  local token, has_waiters = grant_waiters(state, id, claim.ttl)
  if token then return granted_reply(token, claim.ttl, has_waiters) end
  if queue == '0' then
    dequeue(state, id, queue_member(ticket, id))
    grant_waiters(state)
    return '2'
  end
  return waiting_reply(state, ticket, waiter_count)
end
