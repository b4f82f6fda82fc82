-- Defines the check for an evicted lock. On a server that evicts keys, the grace record lists the held locks: see includes/grace-list. If
-- the state of a listed lock is missing, it was evicted. That counts as a flush.
    local is_listed = (tonumber(redis.pcall('HGET', grace_key, key)) or 0) > now
    if is_listed and not (found_token == nil and redis.pcall('HGET', key, 'token')) then
      redis.pcall('HDEL', grace_key, key, 'stamp')
      reply_head = string.match(reply_head, '^%S+') .. ' -'
    end
