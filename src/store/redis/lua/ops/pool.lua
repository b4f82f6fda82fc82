-- Defines pool and change_share. Fields: id step remaining receipt refund others-info, a line break, and info (see store/pools.ts)
--   receipt, refund: may be empty
-- Reply: 1
--
-- A pool is a counted holder with the id `pool.<start of its step>`. Its info is others-info, with its shares as a further element.
-- The field `slots` has a line for each process: its slot, the end of its last step in 16 digits, and its info.

-- Returns the slot of a process, and reserves it until `ends`.
local function reserve_slot(key, info, ends)
  local slots = redis.call('HGET', key, 'slots') or ''
  local found = string.find(slots, ' ' .. info .. '\n', 1, true)
  local first, last, slot = #slots + 1, #slots, 'a'
  if found then
    first, last = found - 17, found + #info + 1
    slot = string.sub(slots, first, first)
    if tonumber(string.sub(slots, first + 1, found)) >= ends then return slot end
  else
    for from, expires, to in string.gmatch(slots, '()%a(%d+)[^\n]*()\n') do
      if tonumber(expires) <= now then
        first, last = from, to
        break
      end
      slot = string.char(string.byte(slot) + 1)
    end
    if slot == 'u' then return slot end
  end
  redis.call('HSET', key, 'slots',
    string.sub(slots, 1, first - 1) .. slot .. string.format('%016.0f ', ends) .. info .. '\n' .. string.sub(slots, last + 1))
  return slot
end

-- Adds permits and a receipt to a share of the pool `holder`, or without `added` removes the share. Returns the change of its permits.
local function change_share(key, id, holder, slot, added, receipt)
  local info = holder.info
  local first, last, permits, receipts = string.find(info, ';' .. slot .. '(%d+)([^;"]*)')
  if not first then first, last, permits, receipts = #info - 1, #info - 2, 0, '' end
  added = math.max(added or -permits, -permits)
  local share = permits + added > 0 and ';' .. slot .. format_int(permits + added) .. receipt .. receipts or ''
  holder.permits, holder.info = holder.permits + added, string.sub(info, 1, first - 1) .. share .. string.sub(info, last + 1)
  if holder.permits > 0 then redis.call('HSET', key, id, format_holder(holder)) else redis.call('HDEL', key, id) end
  return added
end

-- Returns whether the record is a pool with the receipt, and if so, makes the refund.
local function redeem(state, id, record, receipt, refund)
  local first, last = string.find(record or '', ',' .. string.gsub(receipt, '%-', '%%-') .. '[,;"]')
  if not first or not string.find(id, '^pool%.') then return false end
  local head = string.sub(record, 1, first - 1)
  bypass_oom(state.key)
  local holder = parse_holder(state, head .. string.sub(record, last))
  state.used, state.dirty = state.used + change_share(state.key, id, holder, string.match(head, '^.*;(%a)'), -refund, ''), true
  -- Ignore queue errors: the waiters get them on their next poll.
  pcall(grant_waiters, state)
  save_state(state)
  return true
end

local function pool(key, fields)
  local id, step, remaining, receipt, refund, others, info = string.match(fields, '^(%S+) (%d+) (%d+) (%S*) (%d*) ([^\n]*)\n(.*)$')
  local record = redis.call('HGET', key, id)
  local holder = record and string.sub(record, 1, 1) == 'c' and parse_holder(nil, record)
  local start = math.floor((holder and holder.expires or now + remaining) / step) * step
  if holder and holder.expires > now then
    local pool_id, permits = 'pool.' .. format_int(start), holder.permits
    record = redis.call('HGET', key, pool_id)
    local previous = record and parse_holder(nil, record) or { permits = 0, expires = 0, info = string.sub(others, 1, -2) .. ',""]' }
    local lease = math.max(holder.lease, previous.lease or 0)
    if previous.expires > holder.expires then holder = previous end
    holder.permits, holder.info, holder.lease = previous.permits, previous.info, lease
    -- The holder is deleted last, so that an error never leaves too few permits. The summary fields stay valid.
    bypass_oom(key)
    change_share(key, pool_id, holder, reserve_slot(key, info, start + step), permits, receipt ~= '' and ',' .. receipt or '')
    redis.call('HDEL', key, id)
  end
  if refund == '' then return '1' end
  local state = load_state(key, '-')
  if not can_defer_scan(state) then remove_expired(state) end
  -- `remaining` lacks the safety margin of a lease, which can be a few steps.
  for offset = 0, 4 do
    local pool_id = 'pool.' .. format_int(start + offset * step)
    if redeem(state, pool_id, redis.call('HGET', key, pool_id), receipt, refund) then return '1' end
  end
  local values = redis.call('HGETALL', key)
  for i = 1, #values, 2 do
    if redeem(state, values[i], values[i + 1], receipt, refund) then break end
  end
  return '1'
end
