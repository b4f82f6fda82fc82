-- Defines downgrade. Fields: id token
--   token: the last one that was used under the grant
-- Reply: 1 the id is a reader now | 0 nothing is held under this id | 3 limit others use the name as a semaphore, and nothing was changed

local function downgrade(key, fields)
  local id, token = string.match(fields, '^(%S+) (%d+)$')
  local s = load(key, id)
  local h = s.mine
  if not h or h.mode == 'w' or h.expires <= now then return '0' end
  if h.mode == 'c' then return '1' end
  if s.limit and s.limit ~= 0 and is_limited(s) then return '3 ' .. text(s.limit) end
  claim_room(key)
  note_token(s, tonumber(token))
  h.mode, h.token = 'c', math.max(h.token, tonumber(token))
  s.mode, s.limit = 'c', 0
  redis.call('HSET', key, 'mode', 'c', 'limit', '0', id, holder_text(h))
  -- Ignore errors about the queue. Its waiters will get them.
  pcall(pump, s)
  save(s)
  return '1'
end
