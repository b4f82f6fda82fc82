-- Defines the opcodes and status codes that batch.lua and its inlined files use. The files in ops/ document all requests and replies.

local OP_ACQUIRE, OP_ACQUIRE_OR_RESULT, OP_STEAL = 'A', 'O', 'S'
local OP_RELEASE, OP_INSPECT, OP_CHECK_GRACE = 'L', 'Q', 'K'
local OP_RENEW, OP_RELEASE_WITH_RESULT, OP_DOWNGRADE, OP_FORCE_RELEASE = 'R', 'D', 'W', 'F'

-- The replies to a claim.
local REPLY_QUEUED, REPLY_GRANTED, REPLY_BUSY, REPLY_V2_LOCK = '0', '1', '2', 5
-- The reply of another operation that has had its effect, and of one that has found nothing to act on or to report.
local REPLY_DONE, REPLY_NOTHING = '1', '0'
local REPLY_FAILED = -1

-- Matches the value that the `setnx` protocol writes to the key of halocksmith 2, and captures its token: see includes/v2-key.
local V2_COPY, TOKEN_DIGITS = '^%d+%.(%d+)$', 16
