-- Defines acquire. Fields: id mode permits limit ttl priority ticket queue(0|1|2:token|3:token) wake info
--   queue: 0 one attempt; 1 wait; 2:token first give back a grant up to this token, to the first in the queue, then wait; 3:token only give it back.
--   It names the token because a late request must not give back a later grant
--   wake: p PUBLISH, c PUBLISH on a Cluster, s SPUBLISH, - none
-- Reply: 1 token lease others-wait(0|1) granted | 0 ticket ms-to-the-next-lease's-end number-of-waiters waiting | 2 busy | 3 limit conflict: readers
--   and a semaphore meet on one name | 4 the id was withdrawn before

local function parse_claim(fields)
  local id, mode, permits, limit, ttl, priority, ticket, queue, wake, info =
    string.match(fields, '^(%S+) (%a) (%d+) (%d+) (%d+) (%-?%d+) (%d+) (%S+) (%S) (.*)$')
  local how, upto = string.match(queue, '^(%d):?(%d*)$')
  return id, how, {
    mode = mode, permits = tonumber(permits), limit = tonumber(limit), ttl = tonumber(ttl), priority = tonumber(priority),
    ticket = tonumber(ticket), wake = wake, info = info, upto = tonumber(upto ~= '' and upto or nil),
  }
end

local function granted(token, lease, followed)
  return table.concat({ '1', text(token), text(lease), followed }, ' ')
end

local function waiting(s, ticket, waiters)
  return table.concat({ '0', text(ticket), text(s.ends and math.max(0, s.ends - now) or CLAIM_WINDOW), waiters }, ' ')
end

-- For a quorum, if too few servers have granted the same claim. Takes the grant back, and grants the lock to the first in the queue: the same claim
-- on all servers, perhaps this one.
local function yield(s, id, claim, again)
  redis.call('HDEL', s.key, id)
  s.used, s.mine, s.dirty = s.used - s.mine.permits, nil, true
  local ticket, waiters
  if again then ticket, waiters = enqueue(s, id, claim) end
  local token, followed = pump(s, id, claim.ttl)
  save(s)
  if not again then return '2' end
  if token then return granted(token, claim.ttl, followed) end
  return waiting(s, ticket, waiters)
end

-- after: a new ticket must be larger than this
local function acquire(key, fields, after)
  local id, queue, claim = parse_claim(fields)
  claim.after = after or 0
  local s = load(key, id)
  sweep(s)
  if s.mine and s.mine.mode == 'w' then return '4' end
  if s.mine and claim.upto and s.mine.token <= claim.upto then return yield(s, id, claim, queue == '2') end
  if queue == '3' then return '2' end
  if s.mine then
    -- The claim holds the lock already, but the reply or the message was lost.
    extend(s, id, s.mine, claim.ttl)
    -- Look whether others wait, because `ticket` is removed only by the next call of pump.
    return granted(s.mine.token, claim.ttl, s.ticket and redis.call('EXISTS', s.queue) or 0)
  end
  if no_memory and claim.ticket == 0 and not redis.call('HGET', s.waiters, id) then error(no_memory) end
  if not s.ticket and claim.ticket > 0 and redis.call('EXISTS', s.queue) == 1 then
    -- The state was deleted or evicted, but not the queue. Without this, the next claim would overtake it.
    s.ticket = claim.ticket
    claim_room(key)
    redis.call('HSET', s.key, 'ticket', text(s.ticket))
  end
  if s.ticket and s.used == 0 then
    -- Nobody holds the lock, but there is a queue: a lease has just ended. So grant the lock to the next.
    local token, followed = pump(s, id, claim.ttl)
    if token then return granted(token, claim.ttl, followed) end
  end
  if claim.mode == 'c' and s.limit and s.limit ~= claim.limit then
    if not is_limited(s) then
      s.limit = nil
    elseif s.limit == 0 or claim.limit == 0 then
      return '3 ' .. text(s.limit)
    end
  end
  if not s.ticket and fits(s, claim.mode, claim.permits, claim.limit) then
    return granted(grant(s, id, claim, claim.ttl), claim.ttl, 0)
  end
  if queue == '0' and not (s.ticket and has_room(s)) then
    return '2'
  end
  -- Enter the queue first, so that priority and ticket decide who is granted the lock. It may be this claim.
  local ticket, waiters = enqueue(s, id, claim)
  local token, followed = pump(s, id, claim.ttl)
  if token then return granted(token, claim.ttl, followed) end
  if queue == '0' then
    dequeue(s, id, member_of(ticket, id))
    pump(s)
    return '2'
  end
  return waiting(s, ticket, waiters)
end
