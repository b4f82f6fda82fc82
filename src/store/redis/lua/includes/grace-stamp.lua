-- Defines `grace_key`, and adds the stamp of the grace record (see ops/check-grace) to `reply_head`. A process then learns of a flush before
-- it uses a grant. The stamp is `-` if the record has none. The first claim of a call runs this.
    -- A client library may have added its own prefix to the keys.
    grace_key = string.match(key, '^.*{') .. '0}:grace'
    local values = redis.pcall('HMGET', grace_key, 'stamp', 'evicts')
    if not values.err then
      reply_head = reply_head .. ' ' .. (values[1] or '-')
      if values[2] == '1' then listed = listed or {} end
    end
