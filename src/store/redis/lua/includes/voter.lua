-- Defines what ends the call if a server of a quorum may not vote. VOTER is the key of the server's notes about itself (mark-voter.lua), or false
-- without a quorum. The field `until` says when it may grant: then all grants are over that it may have forgotten.
--
-- There are two cases in which the process that asks has to find out more, and writes it there:
--   - There are no notes, or only `blank`: the server has lost its data, or is new.
--   - `run` is a former run: the server was restarted, perhaps with an old snapshot.
--
-- To ask for the run takes as long as a whole call. LASTSAVE is faster, and a restart changes it too. So its value is noted as `saved`, in a later
-- second than that value. While LASTSAVE returns the same, there was no restart.
if VOTER then
  local mark = redis.call('HMGET', VOTER, 'until', 'run', 'saved', 'blank', 'longest')
  if not mark[1] or mark[4] then return redis.error_reply('NOVOTE no memory of what was granted') end
  local saved = redis.pcall('LASTSAVE')
  if type(saved) ~= 'number' or string.format('%.0f', saved) ~= mark[3] then
    local info = redis.pcall('INFO', 'server')
    local run = type(info) == 'string' and string.match(info, 'run_id:(%x+)')
    if run and run ~= mark[2] then return redis.error_reply('NOVOTE restarted') end
    if type(saved) == 'number' and saved < math.floor(now / 1000) then redis.pcall('HSET', VOTER, 'saved', string.format('%.0f', saved)) end
  end
  local left = mark[1] - now
  if left > 0 then
    -- All forgotten grants are over after the longest lease and one second. If more time is left, the clock was set back.
    if left > (mark[5] or left) + 1000 then
      left = mark[5] + 1000
      redis.pcall('HDEL', VOTER, '')
      redis.pcall('HSET', VOTER, 'until', string.format('%.0f', now + left))
    end
    return redis.error_reply('NOVOTE for ' .. string.format('%.0f', left) .. ' ms')
  end
  -- The time is over for good, even if the clock is set back later. The text has as many digits as any other time.
  local over = '0000000000000'
  if mark[1] ~= over then redis.pcall('HSET', VOTER, 'until', over) end
end
