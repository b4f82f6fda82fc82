-- Defines the server time (server_us_text in us, now in ms), the time from which tokens and tickets are derived (now_us, now_us_text), the
-- beginning of the reply (reply_head), and shared constants. Removes the call ID from ARGV. VOTER is set only on a node of a quorum.

-- How long the last token is retained after a lock's last use, so that tokens keep increasing if the server clock is set back slightly.
local TOKEN_TTL_MS = 3600000

-- If the clock was set back to before the last token, the token is retained until the clock has passed it by this margin. Otherwise the
-- next token would be smaller. A grant in that token's period sets no TTL, so the margin must cover a period and a lease of 100 s.
local CLOCK_MARGIN_MS = 120000

-- A token within three years of the current time proves that halocksmith wrote the hash. A token outside that range does not prove the
-- opposite, because the server's date can be wrong.
local MAX_TOKEN_AGE_US = 1e14

-- TTL of a queue whose waiters have stopped polling. A string, because it is only used as a command argument.
local QUEUE_TTL_MS = '3600000'

-- A connected waiter that sent a request this recently is as likely to be alive as a new claim, and is granted its full lease. That saves
-- the request with which it would extend a claim window. Never on a quorum, where the grant of one node may be in the minority.
local RECENT_REQUEST_MS = VOTER and 0 or CLAIM_WINDOW / 20

-- The same applies to a waiter of the session that is releasing the lock.
local function is_alive(id, idle_ms, released_id)
  if idle_ms >= 0 and idle_ms < RECENT_REQUEST_MS then return true end
  return not VOTER and released_id and string.match(id, '^[^.]*') == string.match(released_id, '^[^.]*')
end

-- Number of tokens reserved for local handoffs with a counted grant, and with an exclusive grant. Same values as in store.ts.
local SPARE_TOKENS, HANDOFF_TOKENS = 15, 1000

-- On a quorum, every grant reserves SPARE_TOKENS in advance, because the clocks of the nodes differ.
local TOKEN_STEP = VOTER and SPARE_TOKENS + 1 or 1

-- The server's OOM error, once one has occurred. The rest of the batch must then reject new claims, although the server would allow their
-- writes after the first successful write.
local oom_error

local time = redis.call('TIME')
local server_us_text = time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
local reply_head = table.remove(ARGV) .. server_us_text
-- Envoy shares its connections between clients, and replaces them without a SELECT. Database 0 is never selected, because twemproxy can
-- map it to another. A server that has no SELECT in scripts keeps the database of the connection.
do
  local database = string.match(reply_head, '^(%d+)/')
  if database then redis.pcall('SELECT', database) end
end
local now_us_text, now_us = server_us_text, tonumber(server_us_text)
local now = math.floor(now_us / 1000)
-- Tokens and tickets must have 16 digits and be safe integers in JavaScript. A date before 2001 or after 2255 is wrong in any case, and is
-- mapped to a value in range that still advances with the clock.
if now_us < 1e15 or now_us >= 9e15 then
  now_us = now_us < 1e15 and 1e15 + now_us or 8e15 + now_us % 1e15
  now_us_text = string.format('%.0f', now_us)
end
