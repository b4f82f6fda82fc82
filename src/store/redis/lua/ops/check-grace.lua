-- Defines check_grace, which keeps the grace record of this server. Its key is that of the operation. The record is a hash:
--   record    what the processes have concluded, as JSON: see store/grace-record.ts
--   stamp     changes with `record`. If it is missing, the data was flushed or a lock was evicted
--   server    the server that has last used the record: see `describe_server`
--   used      when it did
--   evicts    1 if the server may evict keys
--   described, pruned   when `server` and `evicts` were last read, and when expired fields were last deleted
--   called, call_ms     when the processes were first asked to verify their locks after a flush, and for how long their answers are awaited
--   call, awaited       the time in us of the latest request for answers, and the number of subscribers that have yet to answer it
--   …}        a field that expires at the time in its value: an answer, or a held lock (see includes/grace-list)
--
-- Fields: caller channel call verified_stamp, followed by `stamp run call_ms record` to replace the record if it still has that stamp and the
--         server that run ID. Each is `-` if there is none. `channel` is the end of its name, and `call` the last one that the caller has
--         received there. Without a caller, nothing is written
-- Reply: [1, stamp, record, the record's server, used, this server, its uptime in s, the remaining ms of the call, 1 if the record was
--         replaced, the call that this operation has published]

-- The same as RECORD_TTL_MS of store/grace-record.ts.
local GRACE_RECORD_TTL_MS = '34560000000'
local DESCRIBE_INTERVAL_MS, PRUNE_INTERVAL_MS = 1000, 60000
-- A subscriber may leave before it answers, so the request is repeated. The interval doubles, so that a slow one can answer in time.
local MIN_CALL_INTERVAL_MS, MAX_CALL_INTERVAL_MS = 100, 4000
-- The first use of a prefix looks like a flush, so a query reports only a call that is not answered in this time.
local BRIEF_CALL_MS = 2000

-- Returns the reply of a command that locking does not need, or nil if it fails. A denied command would fill the server's ACL log.
local function try_command(...)
  local is_known, is_allowed = pcall(redis.acl_check_cmd or function() return true end, ...)
  if is_known and not is_allowed then return nil end
  local reply = redis.pcall(...)
  if type(reply) ~= 'table' or not reply.err then return reply end
end

local function read_info(section)
  local text = try_command('INFO', section)
  return type(text) == 'string' and text or ''
end

-- Returns `run replid replid2 replicas aof node`, and whether the server may evict keys.
local function describe_server(run, about)
  local replication, memory = read_info('replication'), read_info('memory')
  local fields = {
    run,
    string.match(replication, 'master_replid:(%w+)') or '-',
    string.match(replication, 'master_replid2:(%w+)') or '-',
    string.match(replication, 'connected_slaves:(%d+)') or '0',
    string.match(read_info('persistence'), 'aof_enabled:(%d)') or '0',
    string.find(about, '_mode:cluster') and try_command('CLUSTER', 'MYID') or '-',
  }
  local has_limit = (string.match(memory, 'maxmemory:(%d+)') or '0') ~= '0'
  local evicts = has_limit and not string.find(memory, 'maxmemory_policy:noeviction')
  return table.concat(fields, ' '), evicts and '1' or '0'
end

-- Returns false if the server is out of memory, where waiters must still get their locks. A replica raises its error.
local function write_unless_full(key, ...)
  local reply = redis.pcall('HSET', key, ...)
  if type(reply) ~= 'table' then return true end
  if not string.find(reply.err, 'OOM ', 1, true) then error(reply) end
  return false
end

local function prune_grace_record(key)
  local fields = redis.call('HGETALL', key)
  for i = 1, #fields, 2 do
    local has_expired = string.sub(fields[i], -1) == '}' and (tonumber(fields[i + 1]) or 0) <= now
    if has_expired then redis.call('HDEL', key, fields[i]) end
  end
  redis.call('HSET', key, 'pruned', format_int(now))
  redis.call('PEXPIRE', key, GRACE_RECORD_TTL_MS)
end

local own_call = '-'

-- Asks all processes to verify their locks. PUBLISH also counts the subscribers of patterns, which never answer.
local function publish_call(key, channel)
  local name = string.sub(INBOX, 1, -#'inbox:' - 1) .. 'grace:' .. channel
  local receivers = channel ~= '-' and try_command('PUBLISH', name, server_us_text) or 0
  local counts = receivers > 0 and try_command('PUBSUB', 'NUMSUB', name)
  own_call = server_us_text
  -- For some numbers of subscribers, Valkey 9.1 replies to NUMSUB with a far larger one.
  redis.call('HSET', key, 'call', server_us_text, 'awaited', counts and math.min(counts[2], receivers) or receivers)
end

-- Counts the caller's answer, and repeats the request if that is due. Returns for how many ms the remaining answers are awaited.
local function continue_call(key, caller, channel, answered_call)
  local values = redis.call('HMGET', key, 'call', 'awaited', 'called', 'call_ms')
  local call, awaited, called, call_ms = values[1], tonumber(values[2]) or 0, tonumber(values[3]) or 0, tonumber(values[4]) or 0
  -- If the clock was set back, the call must not last longer by as much.
  local remaining_ms = call_ms - math.abs(now - called)
  if awaited <= 0 or remaining_ms <= 0 then return 0 end
  if caller == '-' then return call_ms - remaining_ms >= BRIEF_CALL_MS and remaining_ms or 0 end

  bypass_oom(key)
  -- Only who has received the call was counted. Any other answer would stand in for that of a subscriber.
  local is_new_answer = answered_call == call and redis.call('HSET', key, '{' .. call .. caller .. '}', format_int(now + call_ms)) == 1
  if is_new_answer then
    redis.call('HSET', key, 'awaited', awaited - 1)
    return awaited > 1 and remaining_ms or 0
  end

  local asked = tonumber(string.sub(call, 1, -4))
  local interval_ms = math.min(math.max(asked - called, MIN_CALL_INTERVAL_MS), MAX_CALL_INTERVAL_MS)
  if channel ~= '-' and math.abs(now - asked) > interval_ms then publish_call(key, channel) end
  return remaining_ms
end

local function check_grace(key, fields)
  local caller, channel, call, verified_stamp, revision = string.match(fields, '^(%S+) (%S+) (%S+) (%S+) ?(.*)$')
  local expected_stamp, expected_run, call_ms, new_record = string.match(revision, '^(%S+) (%S+) (%d+) (.*)$')
  local values = redis.call('HMGET', key, 'stamp', 'record', 'server', 'used', 'described', 'pruned', 'evicts')
  local stamp, record, stored_server, used, evicts = values[1] or '-', values[2] or '', values[3] or '', tonumber(values[4]) or 0, values[7]
  if caller == '-' then return { 1, stamp, record, stored_server, format_int(used), '', 0, continue_call(key, caller), 0, own_call } end

  local about = read_info('server')
  local run = string.match(about, 'run_id:(%w+)') or '-'
  -- Users with and without INFO can share a record. An unknown run ID shows no change of the server, and replaces no known one.
  local stored_run = string.match(stored_server, '^%S+')
  local keeps_description = run == '-' and (stored_run or '-') ~= '-'
  if keeps_description then run = stored_run end
  local is_same_run = stored_run == run or stored_run == '-'
  local server, described = stored_server, tonumber(values[5]) or 0
  if not keeps_description and (stored_run ~= run or math.abs(now - described) > DESCRIBE_INTERVAL_MS) then
    server, evicts = describe_server(run, about)
    described = now
  end

  local is_replaced = expected_stamp == stamp and expected_run == run
  if is_replaced then
    bypass_oom(key)
    if stamp == '-' then
      redis.call('HSET', key, 'called', format_int(now), 'call_ms', call_ms)
      publish_call(key, channel)
    end
    -- A clock that was set back must not repeat the previous stamp.
    stamp, record = string.sub(redis.sha1hex(run .. server_us_text .. stamp), 1, 12), new_record
    redis.call('HSET', key, 'stamp', stamp, 'record', record)
  end

  -- The record of another server stays as it is until a process has judged the change.
  local last_use = math.max(used, now)
  local is_used = (is_same_run or is_replaced) and
    write_unless_full(key, 'server', server, 'evicts', evicts or '0', 'described', format_int(described), 'used', format_int(last_use))
  if is_used then
    stored_server, used = server, last_use
    if math.abs(now - (tonumber(values[6]) or 0)) > PRUNE_INTERVAL_MS then prune_grace_record(key) end
  end

  local uptime = string.match(about, 'uptime_in_seconds:(%d+)') or '-'
  local remaining_ms = continue_call(key, caller, channel, verified_stamp == stamp and call)
  local facts = server .. ' ' .. (evicts or '0')
  return { 1, stamp, record, stored_server, format_int(used), facts, uptime, remaining_ms, is_replaced and 1 or 0, own_call }
end
