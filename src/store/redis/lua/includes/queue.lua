-- Defines the queue of one name: a sorted set of `ticket id` by priority, in the order of grants, and a hash with the waiter for each id.

-- How many waiters one call handles at most. The next call goes on from there.
local PUMP_BOUND = 1000
-- How many waiters `forewarn` looks at.
local FOREWARN_BOUND = 10

-- Equal scores are ordered by member. So all tickets must have the same length: 16 digits, until the year 2286.
local function member_of(ticket, id)
  return string.format('%016.0f %s', ticket, id)
end

local function dequeue(s, id, member)
  redis.call('ZREM', s.queue, member)
  redis.call('HDEL', s.waiters, id)
end

-- The text for a waiter that SPUBLISH wakes, with the node on which it has subscribed. While a slot moves, the name may be on another node than the
-- subscription.
local function here()
  local node = redis.pcall('CLUSTER', 'MYID')
  return 's' .. (type(node) == 'string' and node or '')
end

-- The channel of a session: its inbox, or its sharded channel for this name, in the slot of the name. It is not made from the whole key, because some
-- clients add a prefix to that. Nor from the session itself, which is a secret, while everybody may list channels.
local function channel_of(key, session, sharded)
  local digest = redis.sha1hex(session)
  if not sharded then return INBOX .. digest end
  return string.sub(INBOX, 1, -7) .. string.match(key, '{[^{}]*}$') .. ':inbox:' .. digest
end

-- Sends a message to the session of an id: a letter, the id without its session, further fields, and a seal, which nobody can make without knowing
-- the session. Returns 0 only if certainly nobody has received it.
local function tell(key, id, wake, letter, fields)
  if wake == '-' then return 1 end
  local sharded = wake ~= 'p' and wake ~= 'c'
  local session, number = string.match(id, '^([^.]+)%.(.*)$')
  local words = letter .. ' ' .. number .. (fields or '')
  local message = words .. ' ' .. redis.sha1hex(words .. session)
  local receivers = redis.pcall(sharded and 'SPUBLISH' or 'PUBLISH', channel_of(key, session, sharded), message)
  if receivers == 0 and sharded and wake ~= here() then return tell(key, id, 'c', letter, fields) end
  -- If the user may not publish, the waiter finds its grant at its next request. On a Cluster (c), PUBLISH counts only the receivers on one node.
  if type(receivers) ~= 'number' or wake == 'c' then return 1 end
  return receivers
end

-- Whether a holder or waiter still uses the limit in the state. The one that has set it may be gone, while exclusive claims hold the lock. If the
-- queue is very long, the answer is yes without looking.
local function is_limited(s)
  if s.mode == 'c' and s.used > 0 or redis.call('ZCARD', s.queue) > PUMP_BOUND then return true end
  local fields = redis.call('HGETALL', s.waiters)
  for i = 2, #fields, 2 do
    if string.sub(fields[i], 1, 1) == 'c' then return true end
  end
  return false
end

-- A waiter was dropped because nobody received its message. On a Cluster, perhaps only its connection to this node is lost. So tell it by PUBLISH,
-- and it comes back to its place.
local function recall(key, id, wake)
  if wake ~= 'p' then tell(key, id, 'c', 'c') end
end

-- `id` is the second waiter in the queue. If the first one is of another session, tells it so: while it was alone, its process may have handed off
-- the lock among its own claims without a limit.
local function end_solitude(s, id)
  for _, member in ipairs(redis.call('ZRANGE', s.queue, 0, 1)) do
    local other = string.sub(member, 18)
    if string.match(other, '^[^.]+') ~= string.match(id, '^[^.]+') then
      local record = redis.call('HGET', s.waiters, other)
      if record then tell(s.key, other, parse_waiter(record).wake, 'o') end
    end
  end
end

-- Whether a message to the id may reach somebody. False only if certainly nobody would receive it.
local function is_heard(key, id, wake)
  local sharded = wake ~= 'p'
  if wake == 'c' or wake == '-' or (sharded and wake ~= here()) then return true end
  local reply = redis.pcall('PUBSUB', sharded and 'SHARDNUMSUB' or 'NUMSUB', channel_of(key, string.match(id, '^[^.]+'), sharded))
  return reply.err ~= nil or reply[2] ~= 0
end

-- Raises an error if the keys of the queue or its waiters have somebody else's data, which is left as it is.
local function look_at_queue(s)
  local first
  for at = -1, 0 do
    first = redis.call('ZRANGE', s.queue, at, at)[1]
    if first and #(string.match(first, '^(%d+) [^.]+%.') or '') ~= 16 then error({ err = 'FOREIGN zset ' .. s.queue }) end
  end
  if first and redis.call('HGET', s.waiters, string.sub(first, 18)) then return end
  local fields = redis.call('HGETALL', s.waiters)
  for i = 1, #fields, 2 do
    if not parse_waiter(fields[i + 1]).mode then error({ err = 'FOREIGN hash ' .. s.waiters }) end
  end
end

-- Adds a claim to the queue, or notes that a waiter has asked again. Returns its ticket, and how many wait. A claim may bring a ticket from an
-- earlier reply: then it gets its old place back, if the server has lost it, or if its turn has passed unused.
local function enqueue(s, id, claim)
  local first, record = not s.ticket, nil
  if not first or redis.call('EXISTS', s.queue, s.waiters) > 0 then
    record = redis.call('HGET', s.waiters, id)
    if first or record or claim.ticket > 0 then look_at_queue(s) end
  end
  local w = record and parse_waiter(record) or claim
  local wake = claim.wake
  if wake == 's' then
    -- The session has subscribed to its sharded channel, so wake it by SPUBLISH from this node. While a slot moves, the subscription may still be on
    -- the former node. Then use PUBLISH, until the session has subscribed here and asks again.
    wake = here()
    if not is_heard(s.key, id, wake) then wake = 'c' end
  end
  if record or claim.ticket > 0 then claim_room(s.key) end
  w.seen, w.wake, w.ttl, w.info = now, wake, claim.ttl, claim.info
  if not record then
    w.since = now
    -- On a quorum this is the proposed time, so that all servers have the same order.
    w.ticket = claim.ticket > 0 and claim.ticket or VOTER and now_us or math.max((s.ticket or 0) + 1, claim.after + 1, now_us)
  end
  -- Also if there is a record already, because the queue alone may have been deleted or evicted.
  if redis.call('ZADD', s.queue, text(-w.priority), member_of(w.ticket, id)) == 1 then
    s.ticket = math.max(s.ticket or 0, w.ticket)
    redis.call('HSET', s.key, 'ticket', text(s.ticket))
    if w.mode == 'c' and not s.limit then
      s.limit = w.limit
      redis.call('HSET', s.key, 'limit', text(w.limit))
    elseif w.mode == 'c' and w.limit > math.max(s.limit, s.most) then
      s.most = w.limit
      redis.call('HSET', s.key, 'most', text(w.limit))
    end
  end
  redis.call('HSET', s.waiters, id, waiter_text(w))
  local waiters = first and 1 or redis.call('ZCARD', s.queue)
  -- A waiter that is alone may have made these keys just now. They disappear with the last waiter, although the lock is still held.
  if waiters == 1 or record then
    redis.call('PEXPIRE', s.queue, KEEP_QUEUE)
    redis.call('PEXPIRE', s.waiters, KEEP_QUEUE)
  end
  if waiters == 2 and not record then end_solitude(s, id) end
  return w.ticket, waiters
end

-- A new lease ends in `lease` ms, which may be sooner than the waiters expect. Each of them asks at least twice in its own lease, and several times
-- in a claim window. If that is too late, this tells the first such waiter to ask now, so that it learns of the end.
local function forewarn(s, lease)
  if lease >= CLAIM_WINDOW / 2 then return end
  for _, member in ipairs(redis.call('ZRANGE', s.queue, 0, FOREWARN_BOUND - 1)) do
    local id = string.sub(member, 18)
    local record = redis.call('HGET', s.waiters, id)
    local w = record and parse_waiter(record)
    if w and w.ttl / 2 >= lease and tell(s.key, id, w.wake, 'c') > 0 then return end
  end
end

-- Grants the lock to the first waiters in the queue, as many as fit. They get a message, and a claim window. Waiters whose processes are gone are
-- skipped. The claim `own` belongs to this call: it gets `lease` ms and no message. Returns its token if it was granted, and whether others wait
-- behind it.
local function pump(s, own, lease)
  local own_token, own_followed, shortest
  for _ = 1, PUMP_BOUND do
    if not s.ticket or not has_room(s) then break end
    local members = redis.call('ZRANGE', s.queue, 0, 1)
    local member, followed = members[1], members[2] and 1 or 0
    if not member then
      s.ticket = nil
      redis.call('HDEL', s.key, 'ticket')
      break
    end
    local id = string.sub(member, 18)
    local record = redis.call('HGET', s.waiters, id)
    local w = record and parse_waiter(record)
    if not w then look_at_queue(s) end
    if w and w.seen > now then
      -- The server's clock was set back. So count its time from now on.
      w.seen = now
      redis.call('HSET', s.waiters, id, waiter_text(w))
    end
    if not w or now - w.seen > WAITER_LIFE then
      dequeue(s, id, member)
    elseif not fits(s, w.mode, w.permits, w.limit) then
      -- It does not fit. If its process is gone, skip it, because those behind may fit.
      if id == own or is_heard(s.key, id, w.wake) then break end
      dequeue(s, id, member)
      recall(s.key, id, w.wake)
    else
      -- Remove it first. That is allowed even if the server's memory is full, and so are all writes of this script after it.
      dequeue(s, id, member)
      if id == own then
        own_token, own_followed = grant(s, id, w, lease), followed
      else
        local window = math.min(CLAIM_WINDOW, w.ttl)
        local fields = table.concat({ '', text(next_token(s)), text(now), text(window), followed }, ' ')
        if tell(s.key, id, w.wake, 'g', fields) > 0 then
          grant(s, id, w, window)
          shortest = math.min(shortest or window, window)
        else
          recall(s.key, id, w.wake)
        end
      end
    end
  end
  if shortest and s.ticket then forewarn(s, shortest) end
  return own_token, own_followed
end
