-- Carries out a list of operations on locks. If one fails, the others are not affected. script.ts puts a line with the store's settings before this
-- text: INBOX, CLAIM_WINDOW, WAITER_LIFE, OLD_PREFIX, VOTER.
--
-- KEYS[i]   the state key of operation i. Its queue is KEYS[i]:queue, and its waiters KEYS[i]:waiters, in the same slot. On a Cluster these two are
--           declared as well, after the state keys of all operations: while a slot moves, a call then finds all keys of its name, or is refused
-- ARGV[i]   operation i: a letter and its fields, with blanks between them (see ops/). On a server of a quorum it begins with the proposed time in
--           us, of which tokens and tickets are made
-- Returns   the server's time in us and the replies of all operations: one text with a line for each, or an array if one of the replies is an array.
--           A reply begins with a number, and the file of each operation says what that means. An array that begins with -1 is a failure, with the
--           server's error after it

--- @include "includes/settings"

--- @include "includes/voter"

-- Two things are done only at the first grant of a name in each ten seconds (in us): to look for a lock of halocksmith 2, and to let the state expire
-- an hour after the lease. The last token tells whether a grant is the first. Every write of a later token must set the hour too. So a state is kept
-- for an hour after its last use, less two minutes at most, even if released versions use the name as well. If the clock was set back behind the last
-- token, each grant counts as the first.
local PERIOD = 10000000
local period = now_us - now_us % PERIOD
local replies, operations, nested
-- The parts of the last claim. Other claims of the same call often differ only in their id, and reading one takes as long as a command.
local same_claim, mode, permits, limit, ttl, place, info, holder, lease_ends, keep_ms
-- The numbers that were read last, with their texts. Names that were locked in one call are often released in one, and have the same numbers.
local token_read, token_number, ends_read, ends, span_read, span
for i = 1, #ARGV do
  local key, operation = KEYS[i], ARGV[i]
  if VOTER then
    now_us_text, operation = string.match(operation, '^(%d+) (.*)$')
    now_us = tonumber(now_us_text)
  end
  local letter = string.sub(operation, 1, 1)
  local ok, reply = true, nil
  -- The short ways, for the most frequent cases. They never raise an error. They are no functions, because making one takes as long as a command.
  --
  -- If there is no outcome under this name, a claim that wants one is like any other.
  if letter == 'O' and redis.pcall('EXISTS', key .. ':outcome') == 0 then letter = 'A' end
  if letter == 'A' or letter == 'S' then
--- @include "short/acquire"
  elseif letter == 'L' then
--- @include "short/release"
  elseif letter == 'Q' then
--- @include "short/inspect"
  elseif letter == 'H' then
--- @include "short/greet"
  end
  if not reply then
    if not operations then
--- @include "includes/state"
--- @include "includes/queue"
--- @include "ops/acquire"
--- @include "ops/renew"
--- @include "ops/release"
--- @include "ops/force-release"
--- @include "ops/inspect"
--- @include "ops/acquire-or-outcome"
--- @include "ops/release-with-outcome"
--- @include "ops/forget"
--- @include "ops/downgrade"
--- @include "ops/steal"
      operations = {
        A = acquire, R = renew, L = release, F = force_release, Q = inspect, O = acquire_or_outcome, D = release_with_outcome, G = forget,
        W = downgrade, S = steal,
      }
    end
    ok, reply = pcall(operations[letter], key, string.sub(operation, 3))
  end
  if not ok then
    -- A failed redis.call raises a table since Redis 7, and a text before.
    reply = { -1, type(reply) == 'table' and reply.err or tostring(reply) }
  end
  nested = nested or type(reply) == 'table'
  -- Most calls have one operation, and need no table for the replies.
  if #ARGV == 1 and not nested then return server_us_text .. '\n' .. reply end
  replies = replies or { server_us_text }
  replies[i + 1] = reply
end
-- One text if possible, because an array in an array takes as long as a command.
return nested and replies or table.concat(replies, '\n')
