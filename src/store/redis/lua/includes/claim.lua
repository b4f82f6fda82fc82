-- Defines the claim of an acquire or steal operation, and reads the state of its lock. It modifies nothing.
--
-- The fields of the request (see ops/acquire), as strings:
--   id, mode (x exclusive, c counted), permits, limit, ttl (the lease in ms), info
--   claim         all fields after the id
--   has_ticket    whether the claim has been queued before, and asks for its position
--
-- The fields of the state hash (see includes/state). Each is false if it is missing:
--   stored_token  the last fencing token. Missing if the lock is new
--   held_until    when the lease ends. Missing if the lock is free
--   queue_ticket  the last ticket. Missing if there is no queue
--   own_record    the record under this claim's id: the claim holds the lock already, or was canceled
--
-- And what follows from them:
--   last_token            `stored_token` as a number, or 0 for a new lock. It is nil if only the general operation can decide
--   is_granted_in_period  whether the lock has had a grant in the current period: see includes/period
--   needs_key_checks      whether to look for a halocksmith 2 lock and for foreign data
--- @include "includes/period"
    local id_end = string.find(operation, ' ', 3)
    local id, claim = string.sub(operation, 3, id_end - 1), string.sub(operation, id_end)
    if claim ~= cached_claim then
      cached_claim, lease_ends, holder_record, state_ttl = claim, nil, nil, nil
      -- The fields are: mode permits limit ttl priority ticket queue wake info. A request that yields a grant does not match.
      mode, permits, limit, ttl, claim_ticket, info = string.match(claim, '^ (%a) (%d+) (%d+) (%d+) %S+ (%d+) [01] %S (.*)$')
    end
    local is_yield = not mode
    local has_ticket = claim_ticket ~= '0'

    local stored_token, held_until, queue_ticket, own_record, last_token
    if not is_yield and not oom_error then
      local values = redis.pcall('HMGET', key, 'token', 'ends', 'ticket', id)
      if not values.err then
        stored_token, held_until, queue_ticket, own_record = values[1], values[2], values[3], values[4]
        if stored_token ~= cached_token then cached_token, token_number = stored_token, tonumber(stored_token or 0) end
        last_token = token_number
      end
    end

    local is_granted_in_period = last_token and last_token >= period_start and last_token < period_start + PERIOD_US
    -- A claim with a ticket or a record has made a request before.
    local is_first_request = not has_ticket and not own_record
    local needs_key_checks = last_token and is_first_request and not is_granted_in_period
