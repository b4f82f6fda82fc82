-- Defines release. Fields: id keep(ms) withdraw(0|1) token
--   keep: for how long nobody else gets the name; withdraw: also leave the queue, and refuse the id if its request comes later;
--   token: the last one that was used under the grant, or 0
-- Reply: 1 released | 0 nothing was held under this id

-- Appended to the id of a holder that was released, but keeps the name for a while.
local KEPT = '.kept'

-- Removes a waiter. If there is none, the claim's request may still be under way, so note for a while that the id must be refused.
local function withdraw(s, id)
  local record = redis.call('HGET', s.waiters, id)
  if record then
    dequeue(s, id, member_of(parse_waiter(record).ticket, id))
    return
  end
  local expires = now + KEEP_WITHDRAWN
  s.gone = math.min(s.gone or expires, expires)
  local function mark(call)
    return call('HSET', s.key, id, holder_text({ mode = 'w', expires = expires }), 'gone', text(s.gone))
  end
  -- The mark must be written even if the server's memory is full. But then new claims of the same call must still be refused: see no_memory.
  local written = mark(redis.pcall)
  if type(written) == 'table' then
    if string.find(written.err, 'OOM ', 1, true) then no_memory = written end
    claim_room(s.key)
    mark(redis.call)
  end
  if redis.call('PTTL', s.key) < KEEP_TOKEN then redis.call('PEXPIRE', s.key, text(KEEP_TOKEN)) end
end

local function release(key, fields)
  local id, keep_ms, withdrawn, token = string.match(fields, '^(%S+) (%d+) ([01]) (%d+)$')
  keep_ms = tonumber(keep_ms)
  local s = load(key, id)
  local h = s.mine
  local held = h and h.mode ~= 'w' and h.expires > now
  if held and keep_ms > 0 then
    -- Continue the lease under another id, so that nobody can renew or release it.
    redis.call('HDEL', s.key, id)
    note_token(s, tonumber(token))
    h.expires, h.lease = now + keep_ms + 1, keep_ms + 1
    s.ends = h.mode == 'x' and h.expires or math.min(s.ends, h.expires)
    s.span = h.mode == 'x' and h.lease or math.max(s.span, h.lease)
    redis.call('HSET', s.key, id .. KEPT, holder_text(h), 'ends', text(s.ends), 'span', text(s.span))
    keep(s, h.lease)
    if s.ticket then forewarn(s, h.lease) end
    return '1'
  end
  if held then
    -- Remove it first. That is allowed even if the server's memory is full.
    redis.call('HDEL', s.key, id)
    s.used, s.mine, s.dirty = s.used - h.permits, nil, true
    note_token(s, tonumber(token))
  elseif not h and withdrawn == '1' then
    withdraw(s, id)
  end
  -- Ignore errors about the queue. Its waiters will get them, and the lock is released.
  pcall(function()
    sweep(s)
    pump(s)
  end)
  save(s)
  return held and '1' or '0'
end
