-- Defines the current period. Two steps run only until the first grant of a lock in each period: checking its keys for a halocksmith 2
-- lock and for foreign data, and setting the state key to expire one hour after the lease.
--
-- Tokens are times, so the last token shows whether the lock has had a grant in this period. Any other write of a later token must
-- therefore also set that TTL. A state key then outlives its last use by one hour, minus at most two minutes.
-- If the clock was set back to before the last token, every grant counts as the first.
local PERIOD_US = 10000000
local period_start = now_us - now_us % PERIOD_US
