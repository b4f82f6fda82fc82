-- Defines the check that aborts the call if this quorum node may not vote. VOTER is the key of the node's voter record (see
-- mark-voter.lua), or false outside a quorum. The `until` field is the end of the quarantine: by then, every grant that the node may have
-- lost has expired.
--
-- In two cases the client must investigate and update the record:
--   - The record is missing or has `blank`: the node is new or has lost its data.
--   - `run` is an earlier run id: the node has restarted, possibly from an old snapshot.
--
-- Reading the run id costs as much as a whole script call. LASTSAVE is cheaper and also changes on restart, so its value is stored as
-- `saved` once the second that it names has passed. As long as LASTSAVE returns that value, the node has not restarted.
if VOTER then
--- @include "includes/voter-expiry"
  -- When halocksmith 2 starts, it makes the nodes one replica set, and lets the replicas accept writes. No write would reveal that.
  local replication = V2_POLL_MS and redis.pcall('INFO', 'replication')
  local has_become_replica = type(replication) == 'string' and string.find(replication, 'role:slave', 1, true)
  if has_become_replica then return redis.error_reply('READONLY the node has become a replica') end

  local record = redis.call('HMGET', VOTER, 'until', 'run', 'saved', 'blank', 'longest', 'day')
  if not record[1] or record[4] then return redis.error_reply('NOVOTE no memory of what was granted') end
  -- HSET comes first because it fails while memory is full. After another write, the server would accept new claims.
  local day = math.floor(now / DAY_MS)
  if tonumber(record[6]) ~= day and type(redis.pcall('HSET', VOTER, 'day', day)) == 'number' then
    refresh_voter(VOTER, redis.pcall('PTTL', VOTER))
  end
  local saved = redis.pcall('LASTSAVE')
  if type(saved) ~= 'number' or string.format('%.0f', saved) ~= record[3] then
    local info = redis.pcall('INFO', 'server')
    local run = type(info) == 'string' and string.match(info, 'run_id:(%x+)')
    if run and run ~= record[2] then return redis.error_reply('NOVOTE restarted') end
    if type(saved) == 'number' and saved < math.floor(now / 1000) then redis.pcall('HSET', VOTER, 'saved', string.format('%.0f', saved)) end
  end
  local remaining = record[1] - now
  if remaining > 0 then
    -- All lost grants expire within the longest lease plus one second. If more time remains, the clock was set back.
    if remaining > (record[5] or remaining) + 1000 then
      remaining = record[5] + 1000
      redis.pcall('HDEL', VOTER, '')
      redis.pcall('HSET', VOTER, 'until', string.format('%.0f', now + remaining))
    end
    return redis.error_reply('NOVOTE for ' .. string.format('%.0f', remaining) .. ' ms')
  end
  -- End the quarantine permanently, even if the clock is set back later. The value has as many digits as a real timestamp.
  local elapsed = '0000000000000'
  if record[1] ~= elapsed then redis.pcall('HSET', VOTER, 'until', elapsed) end
end
