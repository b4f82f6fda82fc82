-- Defines the server's time (server_us_text in us, now in ms), the time of which tokens and tickets are made (now_us, now_us_text), and constants.

-- How long the last token is kept after the last use of a name. So tokens grow even if the server's clock is set back a little.
local KEEP_TOKEN = 3600000

-- If the clock was set back behind the last token, the token is kept until the clock has passed it by this time. Otherwise the next token would be
-- smaller.
local PASSED = 60000

-- How long a queue is kept if no waiter asks. It is a text, because commands need one.
local KEEP_QUEUE = '3600000'

-- How many spare tokens come with a counted grant, for claims of the same process to which it is handed off. An exclusive holder needs none: it makes
-- tokens from the time, because nobody else gets one meanwhile, and the next one of the server is not smaller than the time.
local SPARE_TOKENS = 15

-- On a quorum, exclusive holders need spare tokens too, because the servers' clocks differ.
local TOKEN_STEP = VOTER and SPARE_TOKENS + 1 or 1

-- The server's error if its memory is full. After that, this call must not accept new claims, although the server would allow it after the first
-- write that succeeds.
local no_memory

local time = redis.call('TIME')
local server_us_text = time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
local now_us_text, now_us = server_us_text, tonumber(server_us_text)
local now = math.floor(now_us / 1000)
-- Tokens and tickets must have 16 digits, and must be exact numbers in JavaScript. A date before 2001 or after 2255 is wrong anyway. It is replaced
-- by another one, which advances with the clock.
if now_us < 1e15 or now_us >= 9e15 then
  now_us = now_us < 1e15 and 1e15 + now_us or 8e15 + now_us % 1e15
  now_us_text = string.format('%.0f', now_us)
end
