-- Runs a batch of lock operations. A failed operation does not affect the others. script.ts prepends a line that declares the store's
-- settings: INBOX, CLAIM_WINDOW, WAITER_TTL, V2_PREFIX, VOTER.
--
-- KEYS[i]   the state key of operation i. Its queue is KEYS[i]:queue and its waiters are in KEYS[i]:waiters, in the same slot. On a Cluster
--           these two keys are also declared, after the state keys of all operations, so that during a slot migration a call either finds
--           all keys of a lock or is rejected
-- ARGV[i]   operation i: a one-letter opcode and its fields, separated by spaces (see ops/). On a quorum node it is prefixed with the
--           proposed time in us, from which tokens and tickets are derived. A reply budget may precede all of this
--           The last argument is not an operation, but the ID of the call: see clients/shared/call-id.ts
-- Returns   the call ID joined with the server time in us, followed by the reply of each operation: a newline-separated string, or an array
--           if any reply is an array. Each reply starts with a status code, documented in the file of its operation. An array that starts
--           with -1 is a failure and contains the server's error message

--- @include "includes/settings"

--- @include "includes/voter"

-- Two steps run only for the first grant of a lock in each 10 s period: checking for a halocksmith 2 lock, and setting the state key to
-- expire one hour after the lease. The last token shows whether a grant is the first of its period, so any other write of a later token
-- must also set that TTL. A state key therefore outlives its last use by one hour, minus at most two minutes, even if build 3 of 3.0.0
-- or an earlier one also uses the lock. If the clock was set back to before the last token, every grant counts as the first.
local PERIOD_US = 10000000
local period_start = now_us - now_us % PERIOD_US
local replies, operations, has_array
local reply_budget = math.huge
-- The indexes of the replies that only a primary may give, because they can mean that a grant or a cached result is gone.
local misses
-- The parsed fields of the previous claim. Claims in one batch often differ only in their id, and parsing costs as much as a command.
local cached_claim, mode, permits, limit, ttl, claim_ticket, info, holder_record, lease_ends, state_ttl
-- The most recently parsed numbers and their strings. Locks acquired in one batch are often released in one batch, with equal values.
local cached_token, token_number, cached_ends, ends, cached_span, span
for i = 1, #ARGV do
  local key, operation = KEYS[i], ARGV[i]
--- @include "includes/reply-limit"
  if VOTER then
    now_us_text, operation = string.match(operation, '^(%d+) (.*)$')
    now_us, opcode = tonumber(now_us_text), string.sub(operation, 1, 1)
  end
  local ok, reply = true, nil
  -- Fast paths for the most common cases. They never raise an error. They are inlined because creating a closure costs as much as a
  -- command.
  --
  -- Without a cached result, a `once` claim is an ordinary acquire.
  if opcode == 'O' and redis.pcall('EXISTS', key .. ':outcome') == 0 then opcode = 'A' end
  if opcode == 'A' or opcode == 'S' then
--- @include "fast-path/acquire"
  elseif opcode == 'L' then
--- @include "fast-path/release"
  elseif opcode == 'Q' then
--- @include "fast-path/inspect"
  elseif opcode == 'H' then
--- @include "fast-path/heartbeat"
  end
  if not reply then
    if not operations then
--- @include "includes/state"
--- @include "includes/queue"
--- @include "ops/acquire"
--- @include "ops/renew"
--- @include "ops/release"
--- @include "ops/pool"
--- @include "ops/force-release"
--- @include "ops/inspect"
--- @include "ops/read-result"
--- @include "ops/acquire-or-result"
--- @include "ops/release-with-result"
--- @include "ops/forget"
--- @include "ops/result-ttl"
--- @include "ops/downgrade"
--- @include "ops/steal"
--- @include "ops/replace"
      operations = {
        A = acquire, R = renew, L = release, F = force_release, Q = inspect, O = acquire_or_result, D = release_with_result, G = forget,
        W = downgrade, S = steal, E = result_ttl, P = replace, M = pool, V = read_result,
      }
    end
    ok, reply = pcall(operations[opcode], key, string.sub(operation, 3))
  end
  if not ok then
    -- A failed redis.call raises a table in Redis 7 and later, and a string in earlier versions.
    reply = { -1, type(reply) == 'table' and reply.err or tostring(reply) }
  end
  -- A release that cancels a claim writes even if it finds nothing.
  if operation == 'Q o' or reply == '0' and string.find('RLDFGW', opcode) and not string.find(operation, '^L %S+ %d+ 1') then
    misses = misses or {}
    misses[#misses + 1] = i
  end
  has_array = has_array or type(reply) == 'table'
  -- Most batches contain one operation and need no reply table.
  if #ARGV == 1 and not has_array and not misses then return reply_head .. '\n' .. reply end
  replies = replies or { reply_head }
  replies[i + 1] = reply
end
-- A replica rejects even a deletion that deletes nothing. It comes last, so that it admits no claim: see bypass_oom.
if misses then
  local probe
  for _, i in ipairs(misses) do
    probe = probe or redis.pcall('HDEL', KEYS[i], '')
    if type(probe) == 'table' and string.find(probe.err, 'READONLY ', 1, true) then replies[i + 1], has_array = { -1, probe.err }, true end
  end
end
-- Prefer a single string, because a nested array costs as much as a command.
return has_array and replies or table.concat(replies, '\n')
