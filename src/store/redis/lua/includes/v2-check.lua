-- Defines `reply` if a halocksmith 2 process holds the lock that is claimed (reply: 5 key). It modifies nothing.
-- Also defines `is_unused_name`: whether the check has found that neither the state key nor the halocksmith 2 key exists.
--- @include "includes/claim"
    local is_unused_name = false
    if needs_key_checks then
      -- If there are more keys than operations, the server requires all keys to be declared. The halocksmith 2 key never is.
      local can_read_undeclared_keys = #KEYS == #ARGV
      local v2_key
      if V2_PREFIX and can_read_undeclared_keys then
        -- The state key is <prefix>{<encoded name>}, and the halocksmith 2 key is <prefix><name>: see protocol/keys.ts.
        local name = string.sub(key, #V2_PREFIX + 2, -2)
        if name == '%' then
          name = ''
        elseif string.find(name, '%', 1, true) then
          name = string.gsub(string.gsub(string.gsub(name, '%%7D', '}'), '%%7B', '{'), '%%25', '%%')
        end
        v2_key = V2_PREFIX .. name
      end

      -- For a new lock neither key exists, which takes only one command to check.
      if not stored_token then is_unused_name = redis.pcall('EXISTS', key, v2_key or key) == 0 end

      if v2_key and not is_unused_name then
        -- The value of a lock is short, but the key may contain anything.
        local value = redis.pcall('GETRANGE', v2_key, 0, 63)
        local has_value = type(value) == 'string' and value ~= ''
        if has_value then
          -- A value that ends with the last token was written by the `setnx` protocol, so the state hash identifies the holder.
          -- `revoke` may have skipped tokens since.
          local v2_token = stored_token and tonumber(string.match(value, '%.(%d+)$') or '')
          local is_from_setnx = v2_token == last_token or v2_token == last_token - HANDOFF_TOKENS
          if not is_from_setnx then reply = { REPLY_V2_LOCK, v2_key } end
        end
      end
    end
