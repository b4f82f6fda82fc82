-- Defines steal, which takes the lock from its holders. Fields: as of acquire, for an exclusive claim
-- Reply: as of acquire, and always granted unless the id was withdrawn. The former holders get a message that their state has changed

local function steal(key, fields)
  local id, _, claim = parse_claim(fields)
  local s = load(key, id)
  if s.mine and s.mine.expires > now then return acquire(key, fields) end
  take_away(s)
  return granted(grant(s, id, claim, claim.ttl), claim.ttl, s.ticket and redis.call('EXISTS', s.queue) or 0)
end
