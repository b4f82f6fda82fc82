-- Defines `grace_key` and `lists_locks` for the rest of the call, and adds the stamp of the grace record (see ops/check-grace) to
-- `reply_head`. A process then learns of a flush before it uses a grant. The stamp is `-` if the record has none.
--
-- On a server that evicts keys, the record also lists the held locks: see includes/grace-list. If the state of a listed lock is missing, it
-- was evicted. That counts as a flush.
    local stamp
    if not grace_key then
      -- A client library may have added its own prefix to the keys.
      grace_key = string.match(key, '^.*{') .. '0}:grace'
      local values = redis.pcall('HMGET', grace_key, 'stamp', 'evicts')
      if not values.err then stamp, lists_locks = values[1] or '-', values[2] == '1' end
    end

    if lists_locks then
      local is_listed = (tonumber(redis.pcall('HGET', grace_key, key)) or 0) > now
      if is_listed and not redis.pcall('HGET', key, 'token') then
        redis.pcall('HDEL', grace_key, key, 'stamp')
        stamp = '-'
      end
    end

    if stamp then
      reply_head = (is_stamped and string.match(reply_head, '^%S+') or reply_head) .. ' ' .. stamp
      is_stamped = true
      if replies then replies[1] = reply_head end
    end
