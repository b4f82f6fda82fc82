-- Defines the key of halocksmith 2 for the lock of this operation, and reads it. It modifies nothing.
--
-- That version stores a lock as a string at <prefix><name>, which contains the expiry in Unix seconds. With the `setnx` protocol, an
-- exclusive holder writes such a string too, with its token as the fraction. That is only a copy: the state hash identifies the holder.
--
--   v2_key      the key
--   v2_kind     what it contains:
--                 none         nothing
--                 copy         the copy of a holder
--                 lock         a value of halocksmith 2. That version also overwrites a copy when it loses a race for the lock
--                 foreign      another string
--                 unreachable  another type, which halocksmith 2 cannot lock either, or the server denies scripts this key
--                 error        unknown, because the command has failed
--   v2_value    the reply to the read

    -- The state key ends with {<encoded name>}: see protocol/keys.ts. A client library may have added its own prefix.
    local v2_prefix, v2_name = string.match(key, '^(.*){([^{}]*)}$')
    if v2_name == '%' then
      v2_name = ''
    elseif string.find(v2_name, '%', 1, true) then
      v2_name = string.gsub(string.gsub(string.gsub(v2_name, '%%7D', '}'), '%%7B', '{'), '%%25', '%%')
    end
    v2_key = v2_prefix .. v2_name

    -- The value of a lock is short, but the key may contain anything.
    local v2_value = redis.pcall('GETRANGE', v2_key, 0, 63)
    if v2_value == '' then
      v2_kind = 'none'
    elseif type(v2_value) == 'table' then
      v2_kind = 'error'
      -- The key is never declared, and on a Cluster it has another slot than the state key.
      for _, phrase in ipairs({ 'WRONGTYPE ', 'undeclared key', 'cluster node', 'same slot', 'CROSSSLOT ' }) do
        if string.find(v2_value.err, phrase, 1, true) then v2_kind = 'unreachable' end
      end
    elseif #(string.match(v2_value, V2_COPY) or '') == TOKEN_DIGITS then
      v2_kind = 'copy'
    else
      -- A smaller number is a date before 2001, and more likely a counter of the application.
      local MIN_SECONDS = 1e9
      local is_date = string.find(v2_value, '^%s*%d+%.?%d*%s*$') and tonumber(v2_value) > MIN_SECONDS
      v2_kind = is_date and 'lock' or 'foreign'
    end
