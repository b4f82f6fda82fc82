-- Runs a script of the package, which replaces the marker below, as if on a simulated server. The commands that depend on the time, on the
-- server's run or on its subscribers are replaced. All others reach the real server.
--
-- ARGV[1]   database seconds microseconds last-save, and the text of INFO with all sections
-- ARGV[2]   the channel of each subscription, with a space before and after it
-- Returns   the script's reply, followed by the channel and the message of each PUBLISH

-- A virtual expiry is stored as a real one that is this much later, so that it disappears with its key.
local EXPIRY_OFFSET_MS = 1e13

local real = redis
local database, seconds, microseconds, last_save, info = string.match(ARGV[1], '^(%d+) (%d+) (%d+) (%d+) (.*)$')
local subscriptions = ARGV[2]
local now = seconds * 1000 + math.floor(microseconds / 1000) + EXPIRY_OFFSET_MS
local results, checked_keys = { false }, {}

local function count_subscribers(channel)
  local count, position = -1, 0
  repeat
    count, position = count + 1, string.find(subscriptions, ' ' .. channel .. ' ', position + 1, true)
  until not position
  return count
end

local function get_ttl(key)
  local expires = real.call('PEXPIRETIME', key)
  if expires < 0 then return expires end
  if expires >= now then return expires - now end
  real.call('DEL', key)
  return -2
end

local function execute(call, command, key, ...)
  if command == 'TIME' then return { seconds, microseconds } end
  if command == 'LASTSAVE' then return tonumber(last_save) end
  if command == 'INFO' then return info end
  if command == 'PUBSUB' then return { ..., count_subscribers(...) } end
  if command == 'PTTL' then return get_ttl(key) end
  if command == 'PUBLISH' then
    results[#results + 1] = { key, ... }
    return count_subscribers(key)
  end
  checked_keys[key] = checked_keys[key] or get_ttl(key)
  if command == 'PEXPIRE' then return call('PEXPIREAT', key, string.format('%.0f', now + ...)) end
  return call(command, key, ...)
end

local function run(redis, ARGV)
--- @script
end

real.call('SELECT', database)
results[1] = run({
  call = function(...) return execute(real.call, ...) end,
  pcall = function(...) return execute(real.pcall, ...) end,
  sha1hex = real.sha1hex,
  error_reply = real.error_reply,
}, { unpack(ARGV, 3) })
return results
