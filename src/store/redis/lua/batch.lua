-- Runs a batch of lock operations. A failed operation does not affect the others. script.ts prepends a line that declares the store's
-- settings: INBOX, CLAIM_WINDOW, WAITER_TTL, V2_PREFIX, V2_POLL_MS, VOTER. V2_POLL_MS is set only with the `setnx` protocol.
--
-- KEYS[i]   the state key of operation i. Its queue is KEYS[i]:queue and its waiters are in KEYS[i]:waiters, in the same slot. On a Cluster
--           these two keys are also declared, after the state keys of all operations, so that during a slot migration a call either finds
--           all keys of a lock or is rejected
-- ARGV[i]   operation i: a one-letter opcode and its fields, separated by spaces (see ops/). On a quorum node it is prefixed with the
--           proposed time in us, from which tokens and tickets are derived. A reply budget may precede all of this
--           The last argument is not an operation, but the ID of the call: see clients/shared/call-id.ts
-- Returns   the call ID joined with the server time in us, and after a claim, a space and the stamp of includes/grace-stamp. The reply of
--           each operation follows: all is one newline-separated string, or an array if any reply is an array. Each reply starts with a
--           status code, documented in the file of its operation. An array that starts with -1 is a failure and contains the server's error

--- @include "includes/settings"

--- @include "includes/voter"

--- @include "includes/codes"

--- @include "includes/period"

local replies, operations, has_array
local reply_budget = math.huge
-- The indexes of the replies that only a primary may give, because they can mean that a grant or a cached result is gone.
local misses
-- The parsed fields of the previous claim, and the strings derived from them. Claims in one batch often differ only in their id, and
-- parsing costs as much as a command.
local cached_claim, mode, permits, limit, ttl, claim_ticket, info, holder_record, lease_ends, state_ttl
-- The most recently parsed numbers and their strings. Locks acquired in one batch are often released in one batch, with equal values.
local cached_token, token_number, cached_ends, ends, cached_span, span
-- The key of the grace record once a claim has read it, and on a server that evicts, the changes to its list of held locks.
local grace_key, listed
-- A function, on a server that evicts.
local may_have_unaware_holder

for i = 1, #ARGV do
  local key, operation = KEYS[i], ARGV[i]
--- @include "includes/reply-limit"
  if VOTER then
    now_us_text, operation = string.match(operation, '^(%d+) (.*)$')
    now_us, opcode = tonumber(now_us_text), string.sub(operation, 1, 1)
  end

  -- Without a cached result, a `once` claim is an ordinary acquire.
  local lacks_result = opcode == OP_ACQUIRE_OR_RESULT and redis.pcall('EXISTS', key .. ':outcome') == 0
  if lacks_result then opcode = OP_ACQUIRE end

  -- Only a single server can read the grace record together with a lock, and only if it allows undeclared keys.
  local is_claim = opcode == OP_ACQUIRE or opcode == OP_ACQUIRE_OR_RESULT or opcode == OP_STEAL
  if is_claim and not grace_key and V2_PREFIX and #KEYS == #ARGV then
--- @include "includes/grace-stamp"
  end
  if listed and not may_have_unaware_holder then
--- @include "includes/grace-push"
  end

  -- The files below may set `reply`, and never raise an error. They are inlined because creating a closure costs as much as a command.
  -- Those in fast-path/ are only an optimization: without them, the general operations give the same results.
  local ok, reply = true, nil
  -- The entry for `listed`. The fast paths know it without a read.
  local list_entry = true
  -- The token that a claim has found before it wrote anything: false if there is none, and nil if it was not read.
  local found_token

  local OWNER_LOOKUP = 'Q o'
  -- With either protocol, the removal of a holder also removes its copy at the key of halocksmith 2.
  local uses_v2_key, is_v2_claim = (opcode == OP_FORCE_RELEASE or opcode == OP_STEAL) and V2_PREFIX, false
  if V2_POLL_MS and opcode ~= OP_FORCE_RELEASE then
    is_v2_claim = is_claim
    local ends_hold = opcode == OP_RELEASE or opcode == OP_RELEASE_WITH_RESULT or opcode == OP_DOWNGRADE
    -- If there are more keys than operations, the server requires all keys to be declared. A release at exit declares them in any case.
    uses_v2_key = ends_hold or #KEYS == #ARGV and (is_v2_claim or opcode == OP_RENEW or operation == OWNER_LOOKUP)
  end
  local v2_key, v2_kind, v2_step
  if uses_v2_key then
--- @include "includes/v2-before"
  end

  if reply then
    v2_step = nil
  elseif opcode == OP_ACQUIRE or opcode == OP_STEAL then
--- @include "includes/claim"
    found_token = stored_token
--- @include "includes/v2-check"
    if last_token and not reply then
--- @include "fast-path/acquire"
    end
  elseif opcode == OP_RELEASE then
--- @include "fast-path/release"
  elseif opcode == OP_INSPECT then
--- @include "fast-path/inspect"
  end

  if listed and is_claim and grace_key and not found_token then
--- @include "includes/grace-eviction"
  end

  -- The general operations are defined when the first of them is needed.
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
      -- Checks are rare, so their functions are created only for them.
      local function run_grace_check(key, fields)
--- @include "ops/check-grace"
        return check_grace(key, fields)
      end
      operations = {
        A = acquire, R = renew, L = release, F = force_release, Q = inspect, O = acquire_or_result, D = release_with_result, G = forget,
        W = downgrade, S = steal, E = result_ttl, P = replace, M = pool, V = read_result, K = run_grace_check,
      }
    end
    ok, reply = pcall(operations[opcode], key, string.sub(operation, 3))
  end
  if not ok then
    -- A failed redis.call raises a table in Redis 7 and later, and a string in earlier versions.
    reply = { REPLY_FAILED, type(reply) == 'table' and reply.err or tostring(reply) }
  end

  if v2_step and type(reply) == 'string' then
--- @include "includes/v2-after"
  end

  if listed and opcode ~= OP_INSPECT and opcode ~= OP_CHECK_GRACE then listed[key] = list_entry end

  -- The lookup of an owner counts as a miss whatever it finds, because a replica may lack that owner's grant.
  local is_miss = operation == OWNER_LOOKUP
  if reply == REPLY_NOTHING then
    -- Renew, release, release_with_result, force_release, forget and downgrade.
    local OPCODES_THAT_CAN_MISS = 'RLDFGW'
    -- A release that cancels a claim writes even if it finds nothing, so a replica has already rejected it.
    local CANCELING_RELEASE = '^L %S+ %d+ 1'
    if string.find(OPCODES_THAT_CAN_MISS, opcode) then is_miss = not string.find(operation, CANCELING_RELEASE) end
  end
  if is_miss then
    misses = misses or {}
    misses[#misses + 1] = i
  end

  has_array = has_array or type(reply) == 'table'
  -- Most batches contain one operation and need no reply table.
  local is_whole_reply = #ARGV == 1 and not has_array and not misses and not listed
  if is_whole_reply then return reply_head .. '\n' .. reply end

  replies = replies or { false }
  replies[i + 1] = reply
end

replies[1] = reply_head
if listed and next(listed) then
--- @include "includes/grace-list"
end

-- On a replica, each miss becomes a failure. A replica rejects even a deletion that deletes nothing. That probe comes last, because a
-- deletion would admit new claims while the server is out of memory: see `bypass_oom`.
if misses then
  local i = misses[1]
  local probe = redis.pcall('HDEL', KEYS[i], '')
  local is_replica = type(probe) == 'table' and string.find(probe.err, 'READONLY ', 1, true)
  if is_replica then
    has_array = true
    for _, index in ipairs(misses) do replies[index + 1] = { REPLY_FAILED, probe.err } end
  end
end

if has_array then return replies end
-- Prefer a single string, because a nested array costs as much as a command.
return table.concat(replies, '\n')
