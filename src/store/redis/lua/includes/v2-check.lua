-- Defines `reply` if a halocksmith 2 process holds the lock that is claimed (reply: 5 key). It modifies nothing.
-- With the `setnx` protocol, includes/v2-before has decided that already.
-- Also defines `is_unused_name`: whether the check has found that neither the state key nor the halocksmith 2 key exists.
--- @include "includes/claim"
    local is_unused_name = false
    if needs_key_checks then
      -- If there are more keys than operations, the server requires all keys to be declared. The halocksmith 2 key never is.
      local can_read_undeclared_keys = #KEYS == #ARGV
      local checked_key
      if V2_PREFIX and not V2_POLL_MS and can_read_undeclared_keys then
        -- The state key is <prefix>{<encoded name>}, and the halocksmith 2 key is <prefix><name>: see protocol/keys.ts.
        local name = string.sub(key, #V2_PREFIX + 2, -2)
        if name == '%' then
          name = ''
        elseif string.find(name, '%', 1, true) then
          name = string.gsub(string.gsub(string.gsub(name, '%%7D', '}'), '%%7B', '{'), '%%25', '%%')
        end
        checked_key = V2_PREFIX .. name
      end

      -- For a new lock neither key exists, which takes only one command to check.
      if not stored_token then is_unused_name = redis.pcall('EXISTS', key, checked_key or key) == 0 end

      if checked_key and not is_unused_name then
        -- The value of a lock is short, but the key may contain anything.
        local value = redis.pcall('GETRANGE', checked_key, 0, 63)
        local has_value = type(value) == 'string' and value ~= ''
        -- For a copy, the state hash decides whether the lock is held.
        local is_v2_lock = has_value and #(string.match(value, V2_COPY) or '') ~= TOKEN_DIGITS
        if is_v2_lock then reply = { REPLY_V2_LOCK, checked_key } end
      end
    end
