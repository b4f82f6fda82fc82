// @ts-check
/** Realistic faults that break a promise, and the tests that find them. See ../README.md. */

/**
 * @typedef {object} Fault
 * @property {string} name
 * @property {string} file relative to the project
 * @property {string} code occurs exactly once in the file
 * @property {string} replacement need not pass the type checker
 * @property {{ file: string, title?: string, store?: string }} foundBy a test file of CI, a regular expression for the test's full name, and for
 *   `test/api` the store
 */

/** @type {Readonly<Record<string, readonly Fault[]>>} by the row of test/promises.md */
export const FAULTS = {
  'No two holders, and no more than the limit': [
    {
      name: 'the engine reports a full lease for a repeated request without storing it',
      file: 'src/store/engine/rules/lock-state-machine.ts',
      code: 'validUntilMs: this.extendLease(holder, expiresAtMs) }',
      replacement: 'validUntilMs: toReplyExpiryMs(expiresAtMs) }',
      foundBy: { file: 'test/stores/memory/conformance.test.ts', title: 'restarts the lease when a holder resends' },
    },
    {
      name: 'a local handoff ignores minHoldMs',
      file: 'src/locks/held-lock.ts',
      code: 'isCertain && keepMs === 0 &&',
      replacement: 'isCertain &&',
      foundBy: { file: 'test/api/acquire/handoff.test.ts', title: 'before minHoldMs has elapsed', store: 'memory' },
    },
    {
      name: 'PostgreSQL grants a new name without checking for a concurrent grant',
      file: 'src/store/postgres/table/row-writes.ts',
      code: '${GRANT_ASSIGNMENTS} WHERE ${HAS_EXPIRED}',
      replacement: '${GRANT_ASSIGNMENTS}',
      foundBy: { file: 'test/stores/postgres/statements.ci.test.ts', title: 'succeeds in only one of two processes' },
    },
    {
      name: 'MySQL writes a record whose version is larger than expected',
      file: 'src/store/mysql/mysql-backend.ts',
      code: "AND version = ${select('expectedVersion')}",
      replacement: "AND version >= ${select('expectedVersion')}",
      foundBy: { file: 'test/stores/mysql/store.ci.test.ts', title: 'based on another version' },
    },
    {
      name: 'MongoDB counts a partly written batch as written',
      file: 'src/store/mongodb/mongodb-backend.ts',
      code: 'upsert: expectedVersion === 0,\n    }))\n    return this.update(updates)',
      replacement: 'upsert: expectedVersion === 0,\n    }))\n    return (await this.update(updates)) > 0 ? records.length : 0',
      foundBy: { file: 'test/stores/mongodb/store.ci.test.ts', title: 'counts only the writes that matched' },
    },
    {
      name: 'Redis counts each holder as one permit after a lease has expired',
      file: 'src/store/redis/lua/includes/state.lua',
      code: 'used + holder.permits,',
      replacement: 'used + 1,',
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'frees only the permits of the lease that expired' },
    },
  ],
  'The same on SQLite, and with replication': [
    {
      name: 'the exit of one process frees the locks of all on SQLite',
      file: 'src/store/engine/rules/lock-state-machine.ts',
      code: 'session !== undefined && sessions.has(session) && !isRetained',
      replacement: 'session !== undefined && !isRetained',
      foundBy: { file: 'test/unit/store/engine/documents/document-store.test.ts', title: 'removes the one ahead if it has exited' },
    },
    {
      name: 'SQLite keeps its cached documents after another process has written',
      file: 'src/store/sqlite/database/tables.ts',
      code: 'this.written.clear()\n    this.processes.clear()',
      replacement: 'this.processes.clear()',
      foundBy: { file: 'test/stores/sqlite/transactions.test.ts', title: 'sees the documents and sessions' },
    },
  ],
  'Two thirds of `ttlMs`': [
    {
      name: 'a holder of several names starts if one of them has enough lease',
      file: 'src/locksmith/holder-starter.ts',
      code: 'getNewParts(lock).every(canStart)',
      replacement: 'getNewParts(lock).some(canStart)',
      foundBy: { file: 'test/api/locksmith/safety.ci.test.ts', title: 'its lease after a wait$', store: 'redis' },
    },
  ],
  'Tokens increase, also after a data loss': [
    {
      name: 'the engine takes only the first token of a lock from the clock',
      file: 'src/store/engine/rules/lock-state-machine.ts',
      code: 'Math.max(this.state.lastToken + 1, this.context.toEpochUs(nowMs))',
      replacement: 'this.state.lastToken > 0 ? this.state.lastToken + 1 : this.context.toEpochUs(nowMs)',
      foundBy: { file: 'test/stores/memory/conformance.test.ts', title: 'larger token than an exclusive holder could have used' },
    },
    {
      name: 'SQLite ignores the reserved tokens after a reboot',
      file: 'src/store/sqlite/sqlite-backend.ts',
      code: 'minTokenMs: clock.minTokenMs, ',
      replacement: '',
      foundBy: { file: 'test/stores/sqlite/clocks.ci.test.ts', title: 'after a power loss' },
    },
    {
      name: 'MongoDB prunes the last token of every free lock',
      file: 'src/store/mongodb/mongodb-backend.ts',
      code: 'expiresAt: { $lt: nowMs }, heldUntil',
      replacement: 'heldUntil',
      foundBy: { file: 'test/stores/mongodb/store.ci.test.ts', title: 'prunes only expired records' },
    },
    {
      name: 'Redis gives a waiter a token that ignores the clock',
      file: 'src/store/redis/lua/includes/state.lua',
      code: 'math.max(state.token + TOKEN_STEP, now_us)',
      replacement: 'state.token + TOKEN_STEP',
      foundBy: { file: 'test/stores/redis/scripts.test.ts', title: 'token that is not behind the clock' },
    },
    {
      name: 'Redis ignores the tokens of local handoffs when it passes a lock to a waiter',
      file: 'src/store/redis/lua/fast-path/handoff.lua',
      code: "math.max(tonumber(redis.call('HGET', key, 'token')), token)",
      replacement: "tonumber(redis.call('HGET', key, 'token'))",
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'larger token than the one passed to release' },
    },
    {
      name: 'PostgreSQL prunes the last token of every free lock',
      file: 'src/store/postgres/table/lock-table.ts',
      code: '${NOW} - ${RETENTION_MS}',
      replacement: '${NOW}',
      foundBy: { file: 'test/stores/postgres/faults/errors.ci.test.ts', title: 'keeps the last token of a free lock' },
    },
    {
      name: 'MySQL prunes a record that was written again since it expired',
      file: 'src/store/mysql/mysql-backend.ts',
      code: 'name as Buffer))} AND expires_at < ${nowMs}`',
      replacement: 'name as Buffer))}`',
      foundBy: { file: 'test/stores/mysql/store.ci.test.ts', title: 'written while it prunes' },
    },
  ],
  'Only the application releases a lock': [
    {
      name: 'the lock of a running callback can be garbage-collected',
      file: 'src/locksmith/claimer.ts',
      code: 'if (isSection !== true || options.defaults.policies?.finalizeSections) dropWhenCollected',
      replacement: 'dropWhenCollected',
      foundBy: { file: 'test/stores/redis/locksmith/finalizers.ci.test.ts', title: 'running callback' },
    },
    {
      name: 'close() releases the lock of a running callback at once',
      file: 'src/locksmith/shutdown.ts',
      code: '[...leaseManager.leases].filter((lease) => !isSection(lease))',
      replacement: '[...leaseManager.leases]',
      foundBy: { file: 'test/unit/locksmith/close.test.ts', title: 'holds the lock until the callback returns' },
    },
  ],
  'One run per interval, also after an outage': [
    {
      name: 'a record is pruned an hour after its write, with its cached result',
      file: 'src/store/engine/records/record-codec.ts',
      code: 'Math.max(write.expiresAtMs, nowMs) +',
      replacement: 'Math.max(heldUntilMs, nowMs) +',
      foundBy: { file: 'test/stores/mysql/long-periods.ci.test.ts', title: 'mariadb.*pruning for 30 days' },
    },
    {
      name: 'a scheduled job runs again if its result was too large',
      file: 'src/locksmith/once/once.ts',
      code: "'isTooLong' in decoded && everyMs === undefined",
      replacement: "'isTooLong' in decoded",
      foundBy: { file: 'test/api/locksmith/once-scheduled-results.test.ts', title: 'a result that is too large', store: 'memory' },
    },
    {
      name: 'Redis keeps a result only as long as a waiter lives',
      file: 'src/store/redis/lua/ops/release-with-result.lua',
      code: 'math.max(keep_ms, WAITER_TTL)',
      replacement: 'WAITER_TTL',
      foundBy: { file: 'test/stores/redis/long-periods.ci.test.ts', title: 'outlast their process and pruning for 30 days' },
    },
  ],
  'The calls of any window stay within both limits, with their actual weights': [
    {
      name: "the engine's pool expires with its first permit",
      file: 'src/store/engine/rules/pool-rules.ts',
      code: 'previous !== undefined && previous.expiresAtMs > holder.expiresAtMs ? previous : holder',
      replacement: 'previous ?? holder',
      foundBy: { file: 'test/testing/rate-limit-long-window.ci.test.ts', title: 'TestStore maxCalls' },
    },
    {
      name: "a database's pool expires with the share of one process",
      file: 'src/store/engine/documents/pool-codec.ts',
      code: 'pool.expiresAtMs = Math.max(pool.expiresAtMs, expiresAtMs)',
      replacement: 'pool.expiresAtMs = expiresAtMs',
      foundBy: { file: 'test/unit/store/engine/documents/pool-codec.test.ts', title: 'makes it expire with its pool' },
    },
    {
      name: 'a pool on Redis expires with its first call',
      file: 'src/store/redis/lua/ops/pool.lua',
      code: 'if previous.expires > holder.expires then',
      replacement: 'if record then',
      foundBy: { file: 'test/stores/redis/long-periods.ci.test.ts', title: 'maxCalls holds until a window of an hour ends, with 1' },
    },
  ],
  'No more callbacks run than `concurrency`, unless a slot is lost after the start': [
    {
      name: 'a call without weight takes no concurrency slot',
      file: 'src/rate-limit/limiter.ts',
      code: 'if (slots === undefined) return',
      replacement: 'if (slots === undefined || call.weight === 0) return',
      foundBy: { file: 'test/api/rate-limit/rate-limiter.test.ts', title: 'without weight', store: 'memory' },
    },
  ],
  'No call gets quota during a pause, even if the pausing process is killed': [
    {
      name: 'a pause ends with its process on SQLite',
      file: 'src/store/engine/rules/lock-state-machine.ts',
      code: 'Math.ceil(expiresAtMs), undefined)',
      replacement: 'Math.ceil(expiresAtMs), this.getMonitoredSession(claim))',
      foundBy: { file: 'test/api/rate-limit/control.test.ts', title: 'outlives the locksmith whose callback', store: 'sqlite' },
    },
    {
      name: 'Redis gives a pause only the permits that are free',
      file: 'src/store/redis/lua/ops/replace.lua',
      code: 'permits = tonumber(permits),',
      replacement: 'permits = math.max(1, math.min(tonumber(permits), limit - state.used)),',
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'adds permits above the limit' },
    },
  ],
  'Expired and refunded quota is available': [
    {
      name: 'the engine ignores a refund of a whole share',
      file: 'src/store/engine/rules/pool-rules.ts',
      code: '  else holders.splice(index, 1)\n',
      replacement: '',
      foundBy: { file: 'test/api/rate-limit/pools.test.ts', title: 'a refund of all permits', store: 'memory' },
    },
    {
      name: 'Redis does not find a receipt that contains a hyphen',
      file: 'src/store/redis/lua/ops/pool.lua',
      code: "string.gsub(receipt, '%-', '%%-')",
      replacement: 'receipt',
      foundBy: { file: 'test/stores/redis/scripts-pools.test.ts', title: 'refund that is repeated' },
    },
  ],
  'A refund or a kill frees no quota that is in use': [
    {
      name: 'an actual weight is rounded down',
      file: 'src/rate-limit/limiter.ts',
      code: 'Math.ceil(weight)',
      replacement: 'Math.floor(weight)',
      foundBy: { file: 'test/api/rate-limit/control.test.ts', title: 'returns unused weight', store: 'memory' },
    },
  ],
  'The limiter keeps up with its calls after a pause, also on a distant store': [
    {
      name: 'a turn is expected to take one round trip per step',
      file: 'src/rate-limit/turn-count.ts',
      code: 'ROUND_TRIPS_PER_TURN = 32',
      replacement: 'ROUND_TRIPS_PER_TURN = 5',
      foundBy: { file: 'test/testing/rate-limit-distance.ci.test.ts', title: 'distant database' },
    },
  ],
  'The number of holders grows neither with the calls nor, with pools, beyond 20 processes': [
    {
      name: 'a pool covers 100 ms instead of a hundredth of the window',
      file: 'src/locksmith/limiter-host.ts',
      code: 'Math.floor(windowMs / STEPS_PER_WINDOW)',
      replacement: 'Math.min(windowMs, STEPS_PER_WINDOW)',
      foundBy: { file: 'test/testing/rate-limit-pools.test.ts', title: 'spread over a window' },
    },
  ],
  '`status()`': [
    {
      name: 'status() counts a pause as used weight',
      file: 'src/locks/limiter-summary.ts',
      code: 'sumPermits(weight.held.filter((info) => !isPause(info)))',
      replacement: 'sumPermits(weight.held)',
      foundBy: { file: 'test/api/rate-limit/control.test.ts', title: 'outlives the locksmith whose callback', store: 'memory' },
    },
  ],
  'A call ends in time, with the result of its callback': [
    {
      name: 'each limit of a call gets the whole waitMs',
      file: 'src/rate-limit/call.ts',
      code: 'waitMs ? Math.max(1, Math.ceil(this.remainingMs)) : undefined',
      replacement: 'waitMs || undefined',
      foundBy: { file: 'test/testing/rate-limit.test.ts', title: 'waitMs covers the slot' },
    },
  ],
  'The lock lasts until its release or expiry': [
    {
      name: "a renewal binds an owner's lock to its process on SQLite",
      file: 'src/lease/lease.ts',
      code: "this.belongsTo === 'restorer' || this.terms.owner !== undefined",
      replacement: "this.belongsTo === 'restorer'",
      foundBy: { file: 'test/api/rate-limit/processes.ci.test.ts', title: 'owner outlives a process', store: 'sqlite' },
    },
    {
      name: 'Redis keeps the short expiry of a key for a long lease that follows another lock',
      file: 'src/store/redis/lua/fast-path/acquire.lua',
      code: 'is_recent and #ttl < 6 and',
      replacement: 'is_recent and',
      foundBy: { file: 'test/stores/redis/scripts.test.ts', title: 'keeps a TTL of an hour after a long lease' },
    },
  ],
  'Idempotent attempts get one hold, and the last one succeeds': [
    {
      name: 'a repeated request takes a second permit of a semaphore',
      file: 'src/locksmith/idempotent.ts',
      code: 'permits >= this.lockMode.permits',
      replacement: 'permits > this.lockMode.permits',
      foundBy: { file: 'test/api/locks/idempotent.test.ts', title: 'attempts for a semaphore get one hold', store: 'memory' },
    },
  ],
  'Every handle is told of the end in time': [
    {
      name: "the end of one owner's lock stops the checks of the others",
      file: 'src/lease/lease-poller.ts',
      code: ' && this.leases.size === 0) this.stop()',
      replacement: ') this.stop()',
      foundBy: { file: 'test/testing/owners.ci.test.ts', title: 'unless its signal has been read' },
    },
  ],
  'A finished run holds nothing': [
    {
      name: 'restore() does not look at the turn of a waiting attempt',
      file: 'src/locksmith/owner-holds.ts',
      code: "if (await isTurnInUse(store, name, owner)) return 'provisional'",
      replacement: '',
      foundBy: { file: 'test/api/locks/idempotent.test.ts', title: 'reports no loss while an attempt waits', store: 'memory' },
    },
  ],
  'The next waiter follows after at most `ttlMs`': [
    {
      name: 'a waiter does not poll when the lease ahead of it expires',
      file: 'src/acquire/acquire-requester.ts',
      code: 'queue.pollTimer.pollAtLeaseExpiry(nextEndMs)',
      replacement: '',
      foundBy: { file: 'test/unit/acquire/acquire-coordinator.test.ts', title: 'polls with its ticket' },
    },
    {
      name: 'a local handoff passes on an extended lease',
      file: 'src/lease/shared-grant.ts',
      code: 'if (this.validUntilMs - nowMs > this.leaseMs) return undefined',
      replacement: '',
      foundBy: { file: 'test/unit/lease/shared-grant.test.ts', title: 'extended beyond the ttlMs' },
    },
    {
      name: 'SQLite never takes the mutex over from a process that was killed in a write',
      file: 'src/store/sqlite/database/mutex-recovery.ts',
      code: "status === 'ended' || ",
      replacement: '',
      foundBy: { file: 'test/stores/sqlite/faults/dropped-locks.ci.test.ts', title: 'blocks others while its owner is alive' },
    },
    {
      name: 'Redis tells a waiter the length of the lease instead of its remainder',
      file: 'src/store/redis/lua/fast-path/wait.lua',
      code: "string.format('%.0f', remaining)",
      replacement: 'summary[2]',
      foundBy: { file: 'test/stores/redis/scripts.test.ts', title: 'how much of the lease is left' },
    },
  ],
  'A guarded transaction delays the next holder': [
    {
      name: 'a record store grants a lock without awaiting the check of its guard',
      file: 'src/store/engine/records/record-engine.ts',
      code: 'await Promise.all(marked.map(',
      replacement: 'void Promise.all(marked.map(',
      foundBy: { file: 'test/unit/store/engine/records/record-engine.test.ts', title: 'only after its guard was revoked' },
    },
    {
      name: 'PostgreSQL probes the guard row with a shared lock',
      file: 'src/store/postgres/table/lock-table.ts',
      code: 'AND NOT EXISTS (${guardRow} FOR UPDATE SKIP LOCKED)',
      replacement: 'AND NOT EXISTS (${guardRow} FOR SHARE SKIP LOCKED)',
      foundBy: { file: 'test/stores/postgres/guard/local-waiters.ci.test.ts', title: 'admits a reader after a downgrade' },
    },
    {
      name: 'guard() leaves local handoff enabled',
      file: 'src/locks/transaction-guard.ts',
      code: 'sharedGrant.disableHandoff()',
      replacement: '',
      foundBy: { file: 'test/stores/postgres/guard/local-waiters.ci.test.ts', title: 'no update is lost with' },
    },
    {
      name: 'MySQL takes a locked guard row for a missing one when it probes several',
      file: 'src/store/mysql/guard-rows.ts',
      code: "probes.set(key, 'locked')",
      replacement: 'probes.delete(key)',
      foundBy: { file: 'test/stores/mysql/guard.ci.test.ts', title: 'tell locked, free and missing' },
    },
    {
      name: 'MongoDB skips a name when it splits a batch of guard probes',
      file: 'src/store/mongodb/guard-probes.ts',
      code: 'revocations.slice(middle)',
      replacement: 'revocations.slice(middle + 1)',
      foundBy: { file: 'test/stores/mongodb/store.ci.test.ts', title: 'that are requested together' },
    },
  ],
  'A short pause keeps the lock, and a loss is reported': [
    {
      name: 'a lease is renewed when a third of it remains',
      file: 'src/util/time/lease-timing.ts',
      code: '(2 / 3 + random / 15)',
      replacement: '(1 / 3 + random / 15)',
      foundBy: { file: 'test/unit/lease/lease-manager.test.ts', title: 'after a third of its duration' },
    },
    {
      name: 'reading the signal after a blocked event loop does not check the lease',
      file: 'src/lease/lease-handle.ts',
      code: 'this.lease.checkDeadline()\n    this.controller ??=',
      replacement: 'this.controller ??=',
      foundBy: { file: 'test/unit/lease/lease.test.ts', title: 'visible in signal without a timer' },
    },
  ],
  '`renewInThread`, and SQLite keeps the lock': [
    {
      name: 'the renewal thread renews a lease only once',
      file: 'src/lease/renewal-worker.ts',
      code: 'if (leaseMs > VERIFY_TTL_MS) this.track(',
      replacement: 'if (leaseMs <= VERIFY_TTL_MS) this.track(',
      foundBy: { file: 'test/unit/lease/renewal-worker.test.ts', title: 'overdue lease repeatedly' },
    },
    {
      name: 'a restored lock expires on SQLite while its holder is paused',
      file: 'src/locksmith/restore.ts',
      code: 'const keepForMs = autoExtend ? maxHoldMs : undefined',
      replacement: 'const keepForMs = undefined',
      foundBy: { file: 'test/stores/sqlite/live-processes.ci.test.ts', title: 'has no expiry' },
    },
    {
      name: 'SQLite takes a paused holder without a file lock for dead',
      file: 'src/store/sqlite/peers/peer-monitor.ts',
      code: "if (socketStatus === 'listening') return 'alive'",
      replacement: '',
      foundBy: { file: 'test/stores/sqlite/faults/directory.ci.test.ts', title: 'the holder reads the files' },
    },
  ],
  'It joins the queue, and takes its turn': [
    {
      name: "a database's reservation does not grow with the round trip",
      file: 'src/store/engine/optimistic/contention.ts',
      code: 'MIN_RESERVATION_MS + ROUNDS_PER_RESERVATION * this.longestRoundMs',
      replacement: 'MIN_RESERVATION_MS',
      foundBy: { file: 'test/unit/store/engine/optimistic/contention.test.ts', title: 'three of the longest rounds' },
    },
  ],
  'It renews its lease': [
    {
      name: 'a database treats a renewal like any other update',
      file: 'src/store/engine/documents/document-store.ts',
      code: 'this.requestLease(name, ttlMs, renew, true)',
      replacement: 'this.requestLease(name, ttlMs, renew)',
      foundBy: { file: 'test/unit/store/engine/documents/document-store.test.ts', title: 'only a renewal ends the delay' },
    },
  ],
  'The signal aborts before the lease expires': [
    {
      name: 'no timer watches a lease while its renewal is in flight',
      file: 'src/lease/lease-manager.ts',
      code: 'this.timer.set(lease, lease.deadlineMs)',
      replacement: 'this.timer.remove(lease)',
      foundBy: { file: 'test/unit/lease/lease-manager.test.ts', title: 'request never settles' },
    },
  ],
  'Waiters keep waiting, with a warning': [
    {
      name: 'a request that is made during an outage gets no warning',
      file: 'src/acquire/acquire-requester.ts',
      code: 'this.coordinator.outageReporter.watch()',
      replacement: '',
      foundBy: { file: 'test/unit/locksmith/diagnostics/slow-wait-reporter.test.ts', title: 'warns once per outage' },
    },
    {
      name: 'PostgreSQL reports a shutdown as a permanent error',
      file: 'src/store/postgres/failures.ts',
      code: "'57P*', ",
      replacement: '',
      foundBy: { file: 'test/unit/store/postgres/failures.test.ts', title: '57P01 is unreachable' },
    },
    {
      name: 'MySQL keeps a connection that does not respond',
      file: 'src/store/mysql/connection.ts',
      code: 'if (this.session?.isReady) this.session.end(new Error(',
      replacement: 'if (this.session?.isEnded) this.session.end(new Error(',
      foundBy: { file: 'test/stores/mysql/faults.ci.test.ts', title: 'mariadb faults uses a new connection' },
    },
    {
      name: 'MongoDB reports a network error as permanent',
      file: 'src/store/mongodb/failures.ts',
      code: "'MongoNetworkError'] }",
      replacement: "'MongoNetworkError'], isPermanent: true }",
      foundBy: { file: 'test/stores/mongodb/situations.ci.test.ts', title: 'standalone.*starts after the application, by client' },
    },
  ],
  'Each row of the table': [
    {
      name: 'waitMs does not end while the store is silent',
      file: 'src/acquire/wait-timeouts.ts',
      code: 'pending.startedAtMs + FIRST_REPLY_GRACE_MS - nowMs',
      replacement: 'FIRST_REPLY_GRACE_MS',
      foundBy: { file: 'test/unit/acquire/acquire-coordinator.test.ts', title: '250 ms for the first reply' },
    },
    {
      name: 'a single attempt has no time limit on a store that is in use',
      file: 'src/lease/silence-monitor.ts',
      code: 'nowMs - lastReplyAtMs >= IDLE_MS',
      replacement: 'nowMs - lastReplyAtMs < IDLE_MS',
      foundBy: { file: 'test/unit/locksmith/time-limits.test.ts', title: 'ends after two seconds without any reply' },
    },
    {
      name: 'release() waits for a silent store until the lease ends',
      file: 'src/lease/releaser.ts',
      code: 'this.silenceMonitor.watch(untilMs,',
      replacement: 'this.silenceMonitor.watch(Math.max(untilMs, lease.deadlineMs),',
      foundBy: { file: 'test/unit/locksmith/time-limits.test.ts', title: 'resolves after five seconds' },
    },
    {
      name: 'close() waits without a limit for its connections',
      file: 'src/locksmith/shutdown.ts',
      code: 'await waitAtMost(DISCONNECT_TIMEOUT_MS, clock, Promise.all([leaseManager.close(), subscription.close()]))',
      replacement: 'await Promise.all([leaseManager.close(), subscription.close()])',
      foundBy: { file: 'test/unit/locksmith/close.test.ts', title: 'end of the subscription' },
    },
    {
      name: 'SQLite counts each retry of a blocked write as progress',
      file: 'src/store/sqlite/database/transaction-queue.ts',
      code: 'if (this.blocked !== undefined && this.blocked.lastWriteMs === lastWriteMs) return',
      replacement: '',
      foundBy: { file: 'test/unit/store/sqlite/database/transaction-queue.test.ts', title: 'and then names the cause' },
    },
  ],
  'The order is kept': [
    {
      name: 'a waiter forgets its ticket',
      file: 'src/acquire/acquire-requester.ts',
      code: 'slot.request.ticket = ticket',
      replacement: '',
      foundBy: { file: 'test/unit/acquire/acquire-coordinator.test.ts', title: 'polls with its ticket' },
    },
    {
      name: 'Redis lets a new request that fits overtake the queue',
      file: 'src/store/redis/lua/ops/acquire.lua',
      code: 'if not state.ticket and fits(',
      replacement: 'if fits(',
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'blocks later readers behind a queued writer' },
    },
    {
      name: 'Redis gives a waiter a new ticket after a restart',
      file: 'src/store/redis/lua/includes/queue.lua',
      code: 'claim.ticket > 0 and claim.ticket or VOTER and now_us',
      replacement: 'VOTER and (claim.ticket > 0 and claim.ticket or now_us)',
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'restores the queue position from the ticket' },
    },
  ],
  'The delay is none, five seconds or a lease': [
    {
      name: 'PostgreSQL gives its full lease to a silent waiter whose connection appears open',
      file: 'src/store/engine/rules/lock-state-machine.ts',
      code: '(isRecent && this.isConnected(waiter))',
      replacement: 'this.isConnected(waiter)',
      foundBy: { file: 'test/stores/postgres/disconnected-waiters.ci.test.ts', title: 'claim window to a connected waiter' },
    },
    {
      name: 'PostgreSQL finds no connection keys in a queue',
      file: 'src/store/postgres/table/connection-keys.ts',
      code: '[0-9]{15}',
      replacement: '[0-9]{16}',
      foundBy: { file: 'test/stores/postgres/disconnected-waiters.ci.test.ts', title: 'skips disconnected waiters' },
    },
    {
      name: 'Redis passes a mutex to a waiter whose connection has closed',
      file: 'src/store/redis/lua/fast-path/handoff.lua',
      code: ' or receivers == 0',
      replacement: '',
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'skips dead waiters immediately' },
    },
  ],
  'Stored locks survive, and the loss of others is detected': [
    {
      name: 'a holder does not verify its lock after a reconnect',
      file: 'src/lease/lease-manager.ts',
      code: "lease.belongsTo !== 'restorer' || lease.state === 'unknown'",
      replacement: "lease.belongsTo !== 'restorer' && lease.state === 'unknown'",
      foundBy: { file: 'test/unit/locksmith/subscription.test.ts', title: 'then verifies the held lock' },
    },
    {
      name: 'SQLite does not flush a cached result to disk',
      file: 'src/store/sqlite/database/database-files.ts',
      code: 'wal.datasync().finally(() => wal.close())',
      replacement: 'wal.close()',
      foundBy: { file: 'test/stores/sqlite/faults/lifetime.ci.test.ts', title: 'flushes a cached result' },
    },
    {
      name: 'PostgreSQL commits a single grant without waiting for the disk',
      file: 'src/store/postgres/table/row-writes.ts',
      code: '${NOW}, ${COMMIT_DURABLY}) AS result',
      replacement: '${NOW}) AS result',
      foundBy: { file: 'test/stores/postgres/synchronous-commit.ci.test.ts', title: 'synchronous_commit = off' },
    },
    {
      name: 'MySQL leaves its writes uncommitted if autocommit is off',
      file: 'src/store/mysql/connection.ts',
      code: 'SET autocommit = 1, ',
      replacement: 'SET ',
      foundBy: { file: 'test/stores/mysql/setups.ci.test.ts', title: 'mariadb creates a correct table' },
    },
    {
      name: 'MongoDB confirms a write before it is in the journal',
      file: 'src/store/mongodb/mongodb-backend.ts',
      code: 'j: true',
      replacement: 'j: false',
      foundBy: { file: 'test/stores/mongodb/setups.ci.test.ts', title: 'works with a client or a Db' },
    },
    {
      name: 'the built-in Redis client waits up to a minute before it reconnects',
      file: 'src/store/redis/clients/shared/connection/redis-connection.ts',
      code: 'maxMs: 1_000',
      replacement: 'maxMs: 60_000',
      foundBy: { file: 'test/unit/store/redis/clients/shared/connection/redis-connection.test.ts', title: 'backs off from 20 ms to 1 s' },
    },
  ],
  'A quorum withstands a minority and a rolling restart': [
    {
      name: 'half of an even Redis quorum grants a lock',
      file: 'src/store/redis/quorum/vote-tally.ts',
      code: 'const majority = majoritySize(this.nodeCount)',
      replacement: 'const majority = Math.ceil(this.nodeCount / 2)',
      foundBy: { file: 'test/unit/store/redis/quorum/vote-tally.test.ts', title: 'a granting majority is' },
    },
    {
      name: 'a Redis quorum takes the smallest token of its servers',
      file: 'src/store/redis/quorum/vote-tally.ts',
      code: 'const token = tokens[majority - 1]',
      replacement: 'const token = tokens[0]',
      foundBy: { file: 'test/unit/store/redis/quorum/vote-tally.test.ts', title: 'the token for' },
    },
    {
      name: 'a server of a Redis quorum with appendfsync everysec skips its quarantine',
      file: 'src/store/redis/quorum/voter-record.ts',
      code: '/\\balways\\b/',
      replacement: '/\\b(always|everysec)\\b/',
      foundBy: { file: 'test/stores/redis/faults/quorum-old-snapshot.ci.test.ts', title: 'appendfsync everysec does not vote' },
    },
    {
      name: 'a Redis quorum does not copy a lock to a server that was down',
      file: 'src/store/redis/quorum/vote-restorer.ts',
      code: 'this.postponed.clear()',
      replacement: '',
      foundBy: { file: 'test/stores/redis/faults/quorum-votes.ci.test.ts', title: 'is copied to a server that was down during acquire' },
    },
    {
      name: 'a Redis quorum repeats a missed release only once',
      file: 'src/store/redis/quorum/vote-remover.ts',
      code: 'this.pending.unshift(...batch.filter((_, i) => !isDone[i]))',
      replacement: '',
      foundBy: { file: 'test/unit/store/redis/quorum/vote-remover.test.ts', title: 'missed releases cost one timer' },
    },
  ],
  'Replicated locks survive on the databases': [
    {
      name: 'PostgreSQL does not wait for the standbys if synchronous_commit is local',
      file: 'src/store/postgres/table/row-writes.ts',
      code: "NOT IN ('on', 'remote_apply')",
      replacement: "= 'off'",
      foundBy: { file: 'test/stores/postgres/synchronous-commit.ci.test.ts', title: 'synchronous_commit = local' },
    },
    {
      name: "MySQL writes to a former primary with an administrator's account",
      file: 'src/store/mysql/connection.ts',
      code: 'logsStatements ? toSql() : toSql(IS_WRITABLE_SQL)',
      replacement: 'toSql()',
      foundBy: { file: 'test/stores/mysql/store.ci.test.ts', title: 'grants nothing on open or new connections' },
    },
    {
      name: 'MongoDB grants a lock that only the primary has',
      file: 'src/store/mongodb/mongodb-backend.ts',
      code: "w: 'majority'",
      replacement: 'w: 1',
      foundBy: { file: 'test/stores/mongodb/setups.ci.test.ts', title: 'no majority has confirmed' },
    },
  ],
  'Redis follows its primary with replicas, Sentinel or Cluster': [
    {
      name: 'a lock stays held instead of unknown during a failover',
      file: 'src/lease/lease-manager.ts',
      code: 'if (all || lease.pendingRenewal !== undefined)',
      replacement: 'if (lease.pendingRenewal !== undefined)',
      foundBy: { file: 'test/stores/redis/topology/following-nodes.ci.test.ts', title: 'becomes unknown and then held' },
    },
    {
      name: 'one Redis replica satisfies any minReplicas',
      file: 'src/store/redis/pipeline/replica-ack-queue.ts',
      code: 'ackCount >= replicas',
      replacement: 'ackCount > 0',
      foundBy: { file: 'test/unit/store/redis/pipeline/replica-ack-queue.test.ts', title: 'throws for 1 of 2' },
    },
    {
      name: 'a Redis Cluster waits for the replicas of any primary',
      file: 'src/store/redis/pipeline/script-pipeline.ts',
      code: 'this.client.command(wait, key)',
      replacement: 'this.client.command(wait)',
      foundBy: { file: 'test/stores/redis/cluster.ci.test.ts', title: 'minReplicas counts only the replica' },
    },
    {
      name: 'the Redis replica that is furthest behind is promoted',
      file: 'src/store/redis/topology/replica-promoter.ts',
      code: 'getOffset(b) - getOffset(a)',
      replacement: 'getOffset(a) - getOffset(b)',
      foundBy: { file: 'test/unit/store/redis/topology/replica-promoter.test.ts', title: 'replica with the largest offset' },
    },
    {
      name: 'the Redis client stays on the old primary when Sentinel reports a new one',
      file: 'src/store/redis/topology/failover-client.ts',
      code: '(reason) => this.inner.redirect(reason)',
      replacement: '() => this.inner.connect()',
      foundBy: { file: 'test/stores/redis/sentinel-failover.ci.test.ts', title: 'writes go to the new primary' },
    },
    {
      name: 'the Redis Cluster client asks only its seeds for the slots',
      file: 'src/store/redis/clients/builtin/cluster.ts',
      code: '...this.primaryNodes.filter(({ isUp }) => isUp).map(({ address }) => address), ',
      replacement: '',
      foundBy: { file: 'test/stores/redis/faults/cluster.ci.test.ts', title: 'only configured node is killed' },
    },
  ],
  "Only a server's clock that is set forward ends a lease early": [
    {
      name: "a lock is lost when the application's clock is set forward",
      file: 'src/lease/lease.ts',
      code: "if (nowMs < this.deadlineMs) return this.setUnknown(new Error('The machine may have been suspended: the wall clock jumped ahead'))",
      replacement: '',
      foundBy: { file: 'test/unit/lease/clock-gaps.test.ts', title: 'marks a possibly expired lock unknown' },
    },
    {
      name: 'SQLite follows a system clock that is set forward',
      file: 'src/store/sqlite/clock/shared-clock.ts',
      code: 'Math.min(...candidatesMs)',
      replacement: 'Math.max(...candidatesMs)',
      foundBy: { file: 'test/stores/sqlite/clocks.ci.test.ts', title: 'Node.js setting the system clock' },
    },
    {
      name: "PostgreSQL trusts a process's estimate of the time after the clock was set back",
      file: 'src/store/postgres/table/row-writes.ts',
      code: '$7::text::float8 <= ${NOW}',
      replacement: '$7::text::float8 > 0',
      foundBy: { file: 'test/stores/postgres/statements.ci.test.ts', title: 'does not replace the holders' },
    },
    {
      name: "MySQL reads the time in the session's time zone",
      file: 'src/store/mysql/mysql-backend.ts',
      code: 'UTC_TIMESTAMP(6)',
      replacement: 'NOW(6)',
      foundBy: { file: 'test/stores/database-clocks.ci.test.ts', title: 'MariaDB sessions in different time zones' },
    },
    {
      name: "MongoDB uses the application's clock",
      file: 'src/store/mongodb/mongodb-backend.ts',
      code: 'Number(hello.localTime)',
      replacement: 'Date.now()',
      foundBy: { file: 'test/stores/database-clocks.ci.test.ts', title: 'MongoDB a process whose clock is off' },
    },
    {
      name: 'Redis keeps a crashed reader for as long as its clock was set back',
      file: 'src/store/redis/lua/includes/records.lua',
      code: 'math.min(tonumber(expires), now + lease)',
      replacement: 'tonumber(expires)',
      foundBy: { file: 'test/stores/redis/scripts.test.ts', title: 'caps a shared lease' },
    },
  ],
  'It is an outage': [
    {
      name: 'SQLite reports a full disk as a permanent error',
      file: 'src/store/sqlite/directory/failures.ts',
      code: "'EDQUOT', 'SQLITE_FULL', ",
      replacement: "'EDQUOT', ",
      foundBy: { file: 'test/unit/store/sqlite/directory/failures.test.ts', title: 'classifies SQLITE_FULL' },
    },
    {
      name: 'PostgreSQL reports a full disk as a permanent error',
      file: 'src/store/postgres/failures.ts',
      code: "['53*', '58*']",
      replacement: "['58*']",
      foundBy: { file: 'test/unit/store/postgres/failures.test.ts', title: '53100 is unreachable' },
    },
    {
      name: 'Redis does not renew a lock while its memory is full',
      file: 'src/store/redis/lua/includes/state.lua',
      code: "bypass_oom(state.key)\n  redis.call('HSET', state.key, id,",
      replacement: "redis.call('HSET', state.key, id,",
      foundBy: { file: 'test/stores/redis/scripts-out-of-memory.test.ts', title: 'one server executes a renewal' },
    },
    {
      name: 'MySQL reports a full table or disk as a permanent error',
      file: 'src/store/mysql/failures.ts',
      code: 'codes: [1118, 1197]',
      replacement: 'codes: [1114, 1118, 1197]',
      foundBy: { file: 'test/stores/mysql/operation.ci.test.ts', title: 'mariadb.*full disk or table' },
    },
  ],
  'The holder is told in time, and the lock is not revived': [
    {
      name: 'a forced release is overlooked while a renewal is in flight',
      file: 'src/lease/lease-manager.ts',
      code: 'else if (lease.pendingRenewal !== undefined) lease.needsVerification = true',
      replacement: '',
      foundBy: { file: 'test/unit/lease/lease-manager.test.ts', title: 'verified after an in-flight renewal' },
    },
    {
      name: 'SQLite does not tell holders that their directory was deleted',
      file: 'src/store/sqlite/sqlite-backend.ts',
      code: 'void Promise.resolve().then(() => this.reportLoss())',
      replacement: 'this.pendingLoss = undefined',
      foundBy: { file: 'test/stores/sqlite/faults/directory.ci.test.ts', title: 'is deleted: holders are notified' },
    },
    {
      name: 'PostgreSQL renews a lock whatever the version of its row',
      file: 'src/store/postgres/table/row-writes.ts',
      code: 'AND number = $7::text::bigint',
      replacement: 'AND $7::text::bigint IS NOT NULL',
      foundBy: { file: 'test/stores/postgres/conformance.ci.test.ts', title: 'replies busy to a try-acquire of a held lock' },
    },
    {
      name: 'MongoDB recreates a deleted record when its holder renews',
      file: 'src/store/mongodb/mongodb-backend.ts',
      code: 'upsert: expectedVersion === 0',
      replacement: 'upsert: true',
      foundBy: { file: 'test/api/lease/lifetime.test.ts', title: 'does not recreate a lock that was flushed', store: 'mongodb' },
    },
    {
      name: 'Redis tells only an exclusive holder of a forced release',
      file: 'src/store/redis/lua/ops/force-release.lua',
      code: "notify(state.key, id, 'c', 'c')",
      replacement: "if holder.mode == 'x' then notify(state.key, id, 'c', 'c') end",
      foundBy: { file: 'test/stores/redis/conformance/redis-store.ci.test.ts', title: 'forceRelease removes and notifies all holders' },
    },
  ],
  '`using()` releases the lock if its callback throws': [
    {
      name: 'using() keeps the lock when its callback throws',
      file: 'src/locksmith/section/run-section.ts',
      code: 'await getReleaseFailure(lock, release, { error })',
      replacement: "isLossKnown ? 'lost' : undefined",
      foundBy: { file: 'test/api/locksmith/using.test.ts', title: 'whether it returns or throws', store: 'memory' },
    },
  ],
  'The wait is unlimited without `waitMs`': [
    {
      name: 'a request without waitMs gives up after an hour',
      file: 'src/options/acquire.ts',
      code: 'waitMs: Number.POSITIVE_INFINITY',
      replacement: 'waitMs: 3_600_000',
      foundBy: { file: 'test/testing/unlimited-wait.test.ts', title: 'waits for months' },
    },
  ],
  '`tryUsing()` skips its callback if the lock is busy': [
    {
      name: 'tryUsing() waits if the locksmith has a waitMs',
      file: 'src/locksmith/lock-manager.ts',
      code: 'onSkip === undefined ? options',
      replacement: 'onSkip === undefined || Number.isFinite(options.waitMs) ? options',
      foundBy: { file: 'test/api/locksmith/using.test.ts', title: 'tryUsing skips', store: 'memory' },
    },
  ],
  'Waiters are served by priority, and then by arrival': [
    {
      name: 'a waiter takes over the queue position of one with another priority',
      file: 'src/acquire/wait-queue.ts',
      code: 'this.request.priority === claim.priority && ',
      replacement: '',
      foundBy: { file: 'test/unit/acquire/acquire-coordinator-slots.test.ts', title: 'different priority' },
    },
    {
      name: "a database does not store a waiter's priority",
      file: 'src/store/engine/documents/state-codec.ts',
      code: '[id, info, ttlMs, keepForMs, priority, mode',
      replacement: '[id, info, ttlMs, keepForMs, 0, mode',
      foundBy: { file: 'test/stores/documents/conformance.ci.test.ts', title: 'grants higher priorities first' },
    },
  ],
  'One leader at a time': [
    {
      name: 'lead() releases the lock as soon as its signal aborts',
      file: 'src/locksmith/features/lead.ts',
      code: "lock.requestStop('the signal passed to lead() was aborted', getAbortReason(signal as AbortSignal))",
      replacement:
        "{ lock.requestStop('the signal passed to lead() was aborted', getAbortReason(signal as AbortSignal)); void lock.release() }",
      foundBy: { file: 'test/api/locksmith/lead.test.ts', title: 'holds the lock until the callback returns', store: 'memory' },
    },
  ],
  'A deadlock is detected': [
    {
      name: 'deadlock detection misses a reader that waits for a writer',
      file: 'src/locksmith/diagnostics/wait-for-graph.ts',
      code: "claim.mode === 'exclusive' || first.mode",
      replacement: "claim.mode === 'exclusive' && first.mode",
      foundBy: { file: 'test/unit/locksmith/diagnostics/deadlock-detector.ci.test.ts', title: 'two writers that each ask to read' },
    },
  ],
  '`guard()` keeps a holder that has lost its lock from committing': [
    {
      name: 'PostgreSQL keeps the old token in the guard row when a batch grants the lock',
      file: 'src/store/postgres/table/row-writes.ts',
      code: 'DO UPDATE SET number = excluded.number)',
      replacement: 'DO NOTHING)',
      foundBy: { file: 'test/stores/postgres/guard/guard.ci.test.ts', title: 'has passed to a waiter' },
    },
    {
      name: 'guard() on MySQL accepts a snapshot from before the previous holder',
      file: 'src/fence/guard-record.ts',
      code: ' || !(await isVisible(current))',
      replacement: '',
      foundBy: { file: 'test/stores/mysql/store.ci.test.ts', title: 'rejects a snapshot that predates' },
    },
    {
      name: 'guard() on MySQL and MongoDB accepts a lock that has lost only some of its names',
      file: 'src/fence/guard-record.ts',
      code: 'record.mark(id))).includes(false))',
      replacement: 'record.mark(id))).every((isHeld) => !isHeld))',
      foundBy: { file: 'test/stores/mysql/store.ci.test.ts', title: 'lost only one of its names' },
    },
  ],
  'A fence rejects the write of an earlier holder': [
    {
      name: 'a Redis fence ends with its key',
      file: 'src/fence/script.ts',
      code: 'math.max(left, 0) + ${weekMs}',
      replacement: 'math.max(left, 0)',
      foundBy: { file: 'test/stores/redis/fence/fence.ci.test.ts', title: 'cannot recreate a key' },
    },
  ],
  'The callback interface behaves as in halocksmith 2': [
    {
      name: 'the interface of halocksmith 2 renews its leases',
      file: 'src/v2/lock-function.ts',
      code: ', autoExtend: false }',
      replacement: ' }',
      foundBy: { file: 'test/v2/lock-function.ci.test.ts', title: 'an unreleased lock expires' },
    },
  ],
  "`protocol: 'setnx'` shares locks with halocksmith 2": [
    {
      name: 'a renewal on Redis does not extend the key of halocksmith 2',
      file: 'src/store/redis/lua/setnx/renew-release.lua',
      code: "if reply ~= '0' then sync_v2_lock(key) end",
      replacement: '',
      foundBy: { file: 'test/stores/redis/setnx.ci.test.ts', title: 'updates the v2 key on renewal' },
    },
  ],
  '`run` holds the lock while its command runs': [
    {
      name: 'run releases the lock while the foreground process of a killed script still runs',
      file: 'src/cli/process/child-command.ts',
      code: 'await this.orphans.waitForExit(',
      replacement: 'void this.orphans.waitForExit(',
      foundBy: { file: 'test/cli/signals.ci.test.ts', title: 'the lock is held until it exits' },
    },
  ],
  'The exit codes of `run`': [
    {
      name: 'run ignores --conflict-exit-code 0',
      file: 'src/cli/args/run-args.ts',
      code: '0, 255) ?? EXIT.busy',
      replacement: '0, 255) || EXIT.busy',
      foundBy: { file: 'test/cli/run.ci.test.ts', title: 'configurable exit code' },
    },
  ],
  '`--once` skips a job that is running or has succeeded': [
    {
      name: 'run --once ignores --keep unless it waits',
      file: 'src/cli/commands/run.ts',
      code: '{ ...acquireOptions, keepMs: getKeepMs }',
      replacement: 'acquireOptions',
      foundBy: { file: 'test/cli/run.ci.test.ts', title: 'skips a completed job' },
    },
  ],
  '`--every` runs a job once per interval, and again after a failure': [
    {
      name: 'run --every counts a command that exits with an error as a success',
      file: 'src/cli/commands/run.ts',
      code: 'ownResult.code !== EXIT.success',
      replacement: 'ownResult.code === EXIT.lost',
      foundBy: { file: 'test/cli/run.ci.test.ts', title: 'runs the job once per interval' },
    },
  ],
  'The command ends when its lock is lost': [
    {
      name: 'run never kills a command that ignores SIGTERM',
      file: 'src/cli/process/watchdog.ts',
      code: 'kill -KILL $all',
      replacement: 'kill -TERM $all',
      foundBy: { file: 'test/cli/signals.ci.test.ts', title: 'kills processes that ignore SIGTERM' },
    },
  ],
  'In an outage, the command ends before its lease': [
    {
      name: 'run lets its command continue in an outage until the lease expires',
      file: 'src/cli/commands/run.ts',
      code: 'isFailing && stop(',
      replacement: 'isFailing && printMessage(',
      foundBy: { file: 'test/cli/faults/outage.ci.test.ts', title: 'with an exclusive lock' },
    },
  ],
  'The command ends when `halocksmith` is killed': [
    {
      name: 'the watchdog of run exits when its pipe closes',
      file: 'src/cli/process/watchdog.ts',
      code: '|| continue\n    break',
      replacement: '|| continue\n    exit',
      foundBy: { file: 'test/cli/signals.ci.test.ts', title: 'after the CLI is killed' },
    },
  ],
  'The command receives each signal once': [
    {
      name: 'run forwards a signal that the whole process group has received',
      file: 'src/cli/signals/forwarder.ts',
      code: ' || getProcessGroup(pid) === getProcessGroup(process.pid)',
      replacement: '',
      foundBy: { file: 'test/cli/signal-forwarding.ci.test.ts', title: 'to the process group: SIGINT' },
    },
  ],
  '`hold` locks until its script exits': [
    {
      name: 'hold takes the lock of a script with the same process ID on another host for its own',
      file: 'src/cli/lock/hold-daemon.ts',
      code: 'host === hostname() && ',
      replacement: '',
      foundBy: { file: 'test/cli/hold.ci.test.ts', title: 'on another host' },
    },
  ],
  '`release --holder` releases only that holder': [
    {
      name: 'release --holder releases every holder',
      file: 'src/cli/commands/release.ts',
      code: 'forceRelease(name, selector === undefined ? undefined : held[0])',
      replacement: 'forceRelease(name)',
      foundBy: { file: 'test/cli/list-and-release.ci.test.ts', title: 'releases one of several holders' },
    },
  ],
  'A lock file has one holder': [
    {
      name: 'a lock file trusts the process ID of another container with the same host name',
      file: 'src/lockfile/liveness.ts',
      code: 'evidence.scope === own.scope',
      replacement: 'evidence.hostname === own.hostname',
      foundBy: { file: 'test/lockfile/lockfile.test.ts', title: 'another scope, while it is fresh' },
    },
  ],
  'The holder renews its lock file': [
    {
      name: 'a lock file is renewed only when it becomes stale, after the first time',
      file: 'src/lockfile/held-lock.ts',
      code: 'this.#scheduleRenewal(updateMs)',
      replacement: 'this.#scheduleRenewal(staleMs)',
      foundBy: { file: 'test/lockfile/lockfile.test.ts', title: 'reports the loss if its directory was deleted' },
    },
  ],
  'A blocked or stopped holder keeps its lock file': [
    {
      name: 'a lock file counts a stopped holder as dead',
      file: 'src/lockfile/liveness.ts',
      code: "fields[0] === 'Z' || fields[0] === 'X'",
      replacement: "!['R', 'S', 'D'].includes(fields[0])",
      foundBy: { file: 'test/lockfile/released.ci.test.ts', title: 'while it is paused' },
    },
  ],
  'A killed holder of a lock file is replaced at the next attempt': [
    {
      name: 'a lock file counts a killed holder as alive until its parent has reaped it',
      file: 'src/lockfile/liveness.ts',
      code: ' && !thread.isZombie',
      replacement: '',
      foundBy: { file: 'test/lockfile/processes.ci.test.ts', title: 'has not reaped' },
    },
  ],
  'Exactly one process gets an abandoned lock file': [
    {
      name: 'a lock file removes the directory of a dead claim recursively',
      file: 'src/lockfile/claim.ts',
      code: "call('rmdir', ownerDir)",
      replacement: "names.length === entries.length ? call('rm', ownerDir, { recursive: true }) : call('rmdir', ownerDir)",
      foundBy: { file: 'test/lockfile/takeover.ci.test.ts', title: 'has one winner' },
    },
  ],
  'The loss of a lock file is reported': [
    {
      name: 'a lock file does not notice that proper-lockfile has taken over',
      file: 'src/lockfile/lock-directory.ts',
      code: 'isSameTime(getMtimeMs(stats), this.#mtimeMs) && ',
      replacement: '',
      foundBy: { file: 'test/lockfile/lockfile.test.ts', title: 'if proper-lockfile has taken over' },
    },
  ],
  'Lock files are shared with proper-lockfile': [
    {
      name: 'a lock file has a longer default lease than proper-lockfile',
      file: 'src/lockfile/options.ts',
      code: 'stale ?? 10_000',
      replacement: 'stale ?? 30_000',
      foundBy: { file: 'test/lockfile/lockfile.test.ts', title: 'clamps .* as proper-lockfile does' },
    },
  ],
  'The dashboard shows and releases locks only with its token': [
    {
      name: 'the dashboard releases a lock without the token',
      file: 'src/dashboard/dashboard.ts',
      code: 'if (!hasToken(request, this.settings.token)) return unauthorized(request)\n    const [name',
      replacement: 'const [name',
      foundBy: { file: 'test/dashboard/handler.ci.test.ts', title: 'requires allowRelease' },
    },
  ],
  'Metrics count holders, waiters and losses': [
    {
      name: 'the metrics keep counting a waiter that has timed out',
      file: 'src/opentelemetry/metrics.ts',
      code: 'end(message.id)',
      replacement: '',
      foundBy: { file: 'test/opentelemetry/metrics.ci.test.ts', title: 'counts no holders or waiters' },
    },
  ],
  "NestJS's `@Locked` runs a method under its lock": [
    {
      name: '@Locked with skipIfBusy drops its other options',
      file: 'src/nestjs/locked.ts',
      code: 'tryUsing(names, acquireOptions, run)',
      replacement: 'tryUsing(names, run)',
      foundBy: { file: 'test/nestjs/locked.ci.test.ts', title: 'options of the decorator' },
    },
  ],
  '`TestStore` fails like a real store': [
    {
      name: 'a disconnected TestStore still renews leases',
      file: 'src/testing/test-store.ts',
      code: 'this.assertConnected()\n    return super.renew(',
      replacement: 'return super.renew(',
      foundBy: { file: 'test/unit/testing/test-store.ci.test.ts', title: 'fails all requests until' },
    },
  ],
  'The first example runs, from a packed file and from a git URL': [
    {
      name: 'an installation from a git URL does not build the package',
      file: 'package.json',
      code: '"prepare":',
      replacement: '"prepack":',
      foundBy: { file: 'test/package/git-url.ci.test.ts', title: 'first example runs on Node.js 20' },
    },
  ],
  'The demo survives a killed holder': [
    {
      name: "the demo's holder releases its lock before it is killed",
      file: 'demo/task.mjs',
      code: "await once(signal, 'abort')",
      replacement: "void once(signal, 'abort')",
      foundBy: { file: 'test/demo/demo.ci.test.ts', title: 'SQLite store by default' },
    },
  ],
  'The package runs on Node.js, Deno, Bun and Cloudflare Workers': [
    {
      name: 'queueMicrotask() is not bound on Cloudflare Workers',
      file: 'src/util/time/native-timers.ts',
      code: 'nativeQueueMicrotask.bind(undefined)',
      replacement: 'nativeQueueMicrotask',
      foundBy: { file: 'test/package/cloudflare.ci.test.ts', title: 'redis.*per request keeps renewing' },
    },
  ],
  "A store's entry point bundles only that store": [
    {
      name: 'halocksmith/sqlite includes all stores',
      file: 'src/entry-points/sqlite.ts',
      code: "const STORES = createSingleStoreSet(sqliteProvider, 'halocksmith/sqlite')",
      replacement: "import { ALL_STORES as STORES } from '../store/all-stores.js'",
      foundBy: { file: 'test/package/bundle-contents.ci.test.ts', title: 'sqlite includes only its store' },
    },
  ],
}
