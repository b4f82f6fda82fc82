-- Defines the opcodes and status codes that batch.lua and its inlined files use. The files in ops/ document all requests and replies.

local OP_ACQUIRE, OP_ACQUIRE_OR_RESULT, OP_STEAL = 'A', 'O', 'S'
local OP_RELEASE, OP_INSPECT, OP_HEARTBEAT = 'L', 'Q', 'H'

-- The replies to a claim.
local REPLY_QUEUED, REPLY_GRANTED, REPLY_V2_LOCK = '0', '1', 5
-- The reply of another operation that has had its effect, and of one that has found nothing to act on or to report.
local REPLY_DONE, REPLY_NOTHING = '1', '0'
local REPLY_FAILED = -1
