-- Defines release. Fields: id keep(ms) cancel(0|1) token
--   keep: how long the lock stays unavailable after the release
--   cancel: also leave the queue, and reject the id if its acquire request arrives later
--   token: the last token used under the grant, or 0
-- Reply: 1 released | 0 the id did not hold the lock

-- Appended to the id of a released holder that keeps the lock unavailable for `keep` ms.
local RETAINED_SUFFIX = '.kept'

-- Removes a waiter and returns true. If there is none, the claim's request may still be in flight, so writes a tombstone that rejects
-- the id.
local function cancel(state, id)
  local record = redis.call('HGET', state.waiters, id)
  if record then
    dequeue(state, id, queue_member(parse_waiter(record).ticket, id))
    return true
  end
  local expires = now + TOMBSTONE_TTL_MS
  state.gone = math.min(state.gone or expires, expires)
  local function write_tombstone(call)
    return call('HSET', state.key, id, format_holder({ mode = 'w', expires = expires }), 'gone', format_int(state.gone))
  end
  -- The tombstone must be written even if the server is out of memory, but new claims in this batch must still fail: see oom_error.
  local written = write_tombstone(redis.pcall)
  if type(written) == 'table' then
    if string.find(written.err, 'OOM ', 1, true) then oom_error = written end
    bypass_oom(state.key)
    write_tombstone(redis.call)
  end
  if redis.call('PTTL', state.key) < TOKEN_TTL_MS then redis.call('PEXPIRE', state.key, format_int(TOKEN_TTL_MS)) end
end

local function release(key, fields)
  local id, keep_ms, should_cancel, token = string.match(fields, '^(%S+) (%d+) ([01]) (%d+)$')
  keep_ms = tonumber(keep_ms)
  local state = load_state(key, id)
  local holder = state.holder
  local held = holder and holder.mode ~= 'w' and holder.expires > now
  if held and keep_ms > 0 then
    -- Continue the lease under a different id, so that it cannot be renewed or released.
    redis.call('HDEL', state.key, id)
    record_token(state, tonumber(token))
    holder.expires, holder.lease = now + keep_ms + 1, keep_ms + 1
    -- If this becomes the earliest of several leases, the first waiter may get another holder's permits and leave before it ends.
    local notifies_all = holder.permits < state.used and holder.expires < state.ends
    state.ends = holder.mode == 'x' and holder.expires or math.min(state.ends, holder.expires)
    state.span = holder.mode == 'x' and holder.lease or math.max(state.span, holder.lease)
    redis.call('HSET', state.key, id .. RETAINED_SUFFIX, format_holder(holder),
      'ends', format_int(state.ends), 'span', format_int(state.span))
    refresh_ttl(state, holder.lease)
    if state.ticket then notify_short_lease(state, holder.lease, notifies_all) end
    return '1'
  end
  local was_waiting
  if held then
    -- Delete first: deletions are allowed when the server is out of memory.
    redis.call('HDEL', state.key, id)
    state.used, state.holder, state.dirty = state.used - holder.permits, nil, true
    record_token(state, tonumber(token))
  elseif not holder and should_cancel == '1' then
    was_waiting = cancel(state, id)
  end
  -- Ignore queue errors: the release must succeed, and the waiters get the errors on their next poll.
  pcall(function()
    if not can_defer_scan(state) then remove_expired(state) end
    grant_waiters(state, nil, nil, held and id)
    -- This waiter may have been the only one that knew of a short lease.
    if was_waiting and state.ticket and state.ends then notify_short_lease(state, state.ends - now) end
  end)
  save_state(state)
  return held and '1' or '0'
end
