-- Runs a batch of operations on locks that are shared with halocksmith 2 processes. It uses the same state as batch.lua, so that the two
-- protocols exclude each other, and also writes the halocksmith 2 lock key. script.ts prepends the same settings; V2_PREFIX is always set.
--
-- KEYS[i]   the state key of operation i
-- ARGV[i]   operation i, as in batch.lua. The call ID follows the last one
-- Returns   the same replies as batch.lua, but always as an array

--- @include "includes/settings"

local replies = { reply_head }
local reply_budget = math.huge
--- @include "includes/state"
--- @include "includes/queue"
--- @include "ops/acquire"
--- @include "ops/renew"
--- @include "ops/release"
--- @include "ops/force-release"
--- @include "ops/inspect"
--- @include "setnx/v2-lock"
--- @include "setnx/acquire"
--- @include "setnx/renew-release"
local operations = { A = acquire_setnx, R = renew_setnx, L = release_setnx, F = force_release_setnx, Q = inspect }
for i = 1, #ARGV do
  local operation = ARGV[i]
--- @include "includes/reply-limit"
  local ok, reply = pcall(operations[opcode], KEYS[i], string.sub(operation, 3))
  if not ok then
    reply = { -1, type(reply) == 'table' and reply.err or tostring(reply) }
  end
  replies[i + 1] = reply
end
return replies
