-- Defines the wait queue of a lock: a sorted set of `ticket id` members, scored by priority and in grant order, and a hash that maps each
-- id to its waiter record.

-- Maximum number of waiters that one call processes. The next call continues with the rest.
local MAX_WAITERS_PER_CALL = 1000
-- Maximum number of waiters that `notify_short_lease` examines.
local MAX_WAITERS_SCANNED = 10

-- Members with equal scores sort lexicographically, so all tickets must have the same length: 16 digits, until the year 2286.
local function queue_member(ticket, id)
  return string.format('%016.0f %s', ticket, id)
end

local function dequeue(state, id, member)
  redis.call('ZREM', state.queue, member)
  redis.call('HDEL', state.waiters, id)
end

-- Returns the wake code of a waiter that is subscribed on this node and notified by SPUBLISH. The code includes the node id because, during
-- a slot migration, the lock and the subscription may be on different nodes.
local function sharded_wake_code()
  local node = redis.pcall('CLUSTER', 'MYID')
  return 's' .. (type(node) == 'string' and node or '')
end

-- Returns a session's channel: its inbox, or its sharded channel in the slot of this lock. The name uses only the hash tag of the key,
-- because some clients prefix keys. It uses a digest of the session, because the session is secret and any client can list channels.
local function get_channel(key, session, sharded)
  local digest = redis.sha1hex(session)
  if not sharded then return INBOX .. digest end
  return string.sub(INBOX, 1, -7) .. string.match(key, '{[^{}]*}$') .. ':inbox:' .. digest
end

-- Publishes a notification to the session that owns `id`. The message consists of a one-letter kind, the id without its session, any
-- further fields, and a signature that requires knowledge of the session. Returns 0 only if it is certain that no subscriber received it.
-- The second result is true if the first is the server's count of receivers.
local function notify(key, id, wake, kind, fields)
  if wake == '-' then return 1 end
  local sharded = wake ~= 'p' and wake ~= 'c'
  local session, sequence = string.match(id, '^([^.]+)%.(.*)$')
  local payload = kind .. ' ' .. sequence .. (fields or '')
  local message = payload .. ' ' .. redis.sha1hex(payload .. session)
  local receivers = redis.pcall(sharded and 'SPUBLISH' or 'PUBLISH', get_channel(key, session, sharded), message)
  if receivers == 0 and sharded and wake ~= sharded_wake_code() then return notify(key, id, 'c', kind, fields) end
  -- If the user lacks permission to publish, the waiter finds its grant on its next poll. On a Cluster (c), PUBLISH counts only the
  -- subscribers on one node.
  if type(receivers) ~= 'number' or wake == 'c' then return 1 end
  return receivers, true
end

-- Whether a holder or waiter still uses the stored limit. The claim that set the limit may have left while exclusive claims hold the lock.
-- For a very long queue, returns true without scanning.
local function is_limit_in_use(state)
  if state.mode == 'c' and state.used > 0 or redis.call('ZCARD', state.queue) > MAX_WAITERS_PER_CALL then return true end
  local fields = redis.call('HGETALL', state.waiters)
  for i = 2, #fields, 2 do
    if string.sub(fields[i], 1, 1) == 'c' then return true end
  end
  return false
end

-- Notifies a waiter that was dropped because its notification had no subscriber. On a Cluster it may have lost only its connection to this
-- node. A PUBLISH can still reach it, and it then rejoins the queue at its previous position.
local function notify_dropped(key, id, wake)
  if wake ~= 'p' then notify(key, id, 'c', 'c') end
end

-- Called when `id` becomes the second waiter. Notifies the first waiter if it belongs to another session: while it was the only waiter, its
-- process may have been handing the lock off locally without a limit.
local function notify_contention(state, id)
  for _, member in ipairs(redis.call('ZRANGE', state.queue, 0, 1)) do
    local other_id = string.sub(member, 18)
    if string.match(other_id, '^[^.]+') ~= string.match(id, '^[^.]+') then
      local record = redis.call('HGET', state.waiters, other_id)
      if record then notify(state.key, other_id, parse_waiter(record).wake, 'o') end
    end
  end
end

-- Whether a notification for `id` could be delivered. False only if it is certain that the channel has no subscriber.
local function may_have_subscriber(key, id, wake)
  local sharded = wake ~= 'p'
  if wake == 'c' or wake == '-' or (sharded and wake ~= sharded_wake_code()) then return true end
  local reply = redis.pcall('PUBSUB', sharded and 'SHARDNUMSUB' or 'NUMSUB', get_channel(key, string.match(id, '^[^.]+'), sharded))
  return reply.err ~= nil or reply[2] ~= 0
end

-- Raises an error if the queue key or the waiters key contains foreign data. Foreign data is never modified.
local function validate_queue(state)
  local first
  for index = -1, 0 do
    first = redis.call('ZRANGE', state.queue, index, index)[1]
    if first and #(string.match(first, '^(%d+) [^.]+%.') or '') ~= 16 then error({ err = 'FOREIGN zset ' .. state.queue }) end
  end
  if first and redis.call('HGET', state.waiters, string.sub(first, 18)) then return end
  local fields = redis.call('HGETALL', state.waiters)
  for i = 1, #fields, 2 do
    if not parse_waiter(fields[i + 1]).mode then error({ err = 'FOREIGN hash ' .. state.waiters }) end
  end
end

-- Adds a claim to the queue, or refreshes the record of a waiter that polls. Returns its ticket and the number of waiters. A claim that
-- passes a ticket from an earlier reply regains its position if the server lost the entry or an unconfirmed grant expired.
local function enqueue(state, id, claim)
  local is_first, record = not state.ticket, nil
  if not is_first or redis.call('EXISTS', state.queue, state.waiters) > 0 then
    record = redis.call('HGET', state.waiters, id)
    if is_first or record or claim.ticket > 0 then validate_queue(state) end
  end
  local waiter = record and parse_waiter(record) or claim
  local wake = claim.wake
  if wake == 's' then
    -- The session is subscribed to its sharded channel, so notify it by SPUBLISH from this node. During a slot migration the subscription
    -- may still be on the previous node. In that case use PUBLISH until the session has subscribed here and polls again.
    wake = sharded_wake_code()
    if not may_have_subscriber(state.key, id, wake) then wake = 'c' end
  end
  if record or claim.ticket > 0 then bypass_oom(state.key) end
  waiter.seen, waiter.wake, waiter.ttl, waiter.info = now, wake, claim.ttl, claim.info
  if not record then
    waiter.since = now
    -- On a quorum, now_us is the proposed time, so that all nodes order the queue identically.
    waiter.ticket = claim.ticket > 0 and claim.ticket or VOTER and now_us
      or math.max((state.ticket or 0) + 1, claim.after_ticket + 1, now_us)
  end
  -- Runs even if the waiter record exists, because the queue key alone may have been deleted or evicted.
  if redis.call('ZADD', state.queue, format_int(-waiter.priority), queue_member(waiter.ticket, id)) == 1 then
    state.ticket = math.max(state.ticket or 0, waiter.ticket)
    redis.call('HSET', state.key, 'ticket', format_int(state.ticket))
    if waiter.mode == 'c' and not state.limit then
      state.limit = waiter.limit
      redis.call('HSET', state.key, 'limit', format_int(waiter.limit))
    elseif waiter.mode == 'c' and waiter.limit > math.max(state.limit, state.most) then
      state.most = waiter.limit
      redis.call('HSET', state.key, 'most', format_int(waiter.limit))
    end
  end
  redis.call('HSET', state.waiters, id, format_waiter(waiter))
  local waiter_count = is_first and 1 or redis.call('ZCARD', state.queue)
  -- A sole waiter may have just created these keys: Redis deletes them with their last entry, even while the lock is held.
  if waiter_count == 1 or record then
    redis.call('PEXPIRE', state.queue, QUEUE_TTL_MS)
    redis.call('PEXPIRE', state.waiters, QUEUE_TTL_MS)
  end
  if waiter_count == 2 and not record then notify_contention(state, id) end
  return waiter.ticket, waiter_count
end

-- Called when a new lease expires in `lease` ms, which may be sooner than the waiters expect. Each waiter polls at least twice per its own
-- lease and several times per claim window. Prompts the first waiter whose next poll could be too late to poll now and learn the expiry.
-- With `notifies_all`, prompts every such waiter among those examined.
local function notify_short_lease(state, lease, notifies_all)
  if lease >= CLAIM_WINDOW / 2 then return end
  for _, member in ipairs(redis.call('ZRANGE', state.queue, 0, MAX_WAITERS_SCANNED - 1)) do
    local id = string.sub(member, 18)
    local record = redis.call('HGET', state.waiters, id)
    local waiter = record and parse_waiter(record)
    if waiter and waiter.ttl / 2 >= lease and notify(state.key, id, waiter.wake, 'c') > 0 and not notifies_all then return end
  end
end

-- Grants the lock to a waiter and notifies it. Returns the lease in ms, or nil if the waiter's process has exited. The lease is limited to
-- the claim window, unless the waiter is `alive` (see is_alive) and is known to be connected. On a Cluster the full lease
-- would save nothing, because a waiter there requests every pushed grant again.
local function push_grant(state, id, waiter, alive, has_waiters)
  local window, wake = math.min(CLAIM_WINDOW, waiter.ttl), waiter.wake
  local lease = alive and wake == 'p' and waiter.ttl or window
  local fields = table.concat({ '', format_int(next_token(state)), format_int(now), format_int(lease), has_waiters }, ' ')
  local only_prompts = listed and may_have_unaware_holder()
  local receivers, is_counted = notify(state.key, id, wake, only_prompts and 'c' or 'g', not only_prompts and fields)
  if receivers == 0 then
    notify_dropped(state.key, id, wake)
    return nil
  end
  -- Either the message stated the claim window, or publishing it was denied.
  if not is_counted then lease = window end
  grant(state, id, waiter, lease)
  return lease
end

-- Grants the lock to as many waiters at the head of the queue as fit. Waiters whose process has exited are skipped. `own_id` is the claim
-- of the current operation: it gets `lease` ms and no notification. If that claim was granted, returns its token and whether other waiters
-- are queued behind it.
local function grant_waiters(state, own_id, lease, released_id)
  local own_token, own_has_waiters, min_lease
  for _ = 1, MAX_WAITERS_PER_CALL do
    if not state.ticket or not has_capacity(state) then break end
    local members = redis.call('ZRANGE', state.queue, 0, 1)
    local member, has_waiters = members[1], members[2] and 1 or 0
    if not member then
      state.ticket = nil
      redis.call('HDEL', state.key, 'ticket')
      break
    end
    local id = string.sub(member, 18)
    local record = redis.call('HGET', state.waiters, id)
    local waiter = record and parse_waiter(record)
    if not waiter then validate_queue(state) end
    local alive = waiter and is_alive(id, now - waiter.seen, released_id)
    if waiter and waiter.seen > now then
      -- The server clock was set back. Measure the waiter's idle time from now.
      waiter.seen = now
      redis.call('HSET', state.waiters, id, format_waiter(waiter))
    end
    if not waiter or now - waiter.seen > WAITER_TTL then
      dequeue(state, id, member)
    elseif not fits(state, waiter.mode, waiter.permits, waiter.limit) then
      -- The waiter does not fit. Skip it if its process has exited, because later waiters may fit.
      if id == own_id or may_have_subscriber(state.key, id, waiter.wake) then break end
      dequeue(state, id, member)
      notify_dropped(state.key, id, waiter.wake)
    else
      -- Delete first: deletions are allowed when the server is out of memory, and so are all later writes of this script.
      dequeue(state, id, member)
      if id == own_id then
        own_token, own_has_waiters = grant(state, id, waiter, lease), has_waiters
      else
        local pushed_lease = push_grant(state, id, waiter, alive, has_waiters)
        if pushed_lease then min_lease = math.min(min_lease or pushed_lease, pushed_lease) end
      end
    end
  end
  if min_lease and state.ticket then notify_short_lease(state, min_lease) end
  return own_token, own_has_waiters
end
