/** The faults that planted-faults.ts plants in the built package. */

import type { Feature, Scenario, StoreFault, StoreName } from './scenario.js'
import type { SeedFilter } from './seeds.js'
import { readPackageCode } from './world/package.js'

const DATABASES = { stores: ['mysql', 'mongodb', 'postgres'] }
const REDIS = { stores: ['redis'] }
const QUORUM = { stores: ['quorum'] }
const SMALL_LIMIT = { workloads: ['smallLimit'] }
/** One free permit lets a call start only if no other call has quota, which needs a window shorter than most pauses. */
const PAUSES: SeedFilter = {
  ...SMALL_LIMIT,
  accepts: ({ features, rateLimit }) => features.includes('pause') && rateLimit.maxCalls !== 1 && rateLimit.windowMs <= 1_000,
}
/** A refund merges permits too, and a fault excuses those that are not merged. */
const MERGES: SeedFilter = {
  workloads: ['largeLimit'],
  accepts: ({ hasPools, rateLimit, features, eventFaults, messageFaults }) =>
    !hasPools && rateLimit.windowMs >= 5_000 && !features.includes('actualWeight') && eventFaults.length + messageFaults.delay === 0,
}
const MERGED_REFUNDS: SeedFilter = {
  workloads: ['largeLimit'],
  accepts: ({ hasPools, features, rateLimit }) => !hasPools && features.includes('actualWeight') && rateLimit.maxWeight !== undefined,
}
/** The estimate of a server's clock lags by up to a round trip. */
const SLOW_JOBS: SeedFilter = {
  ...DATABASES,
  workloads: ['mixed'],
  accepts: ({ operations, maxLatencyMs }) => operations.includes('once') && operations.length <= 3 && maxLatencyMs >= 60,
}
const REFUNDS = { workloads: ['refunds'] }
/** Without faults of messages no request is repeated, so only this feature can show the planted fault. */
const hasOnly = (feature: Feature) => (scenario: Scenario) => scenario.features.includes(feature) && scenario.messageFaults.delay === 0
const RESETS = { ...REFUNDS, accepts: hasOnly('reset') }
const KILLS = { ...REFUNDS, accepts: hasOnly('killAtStart') }
const REPEATS: SeedFilter = { ...REFUNDS, accepts: ({ messageFaults }) => messageFaults.delay > 0 }
const DISTANT = { workloads: ['distantLimit'] }
const FLEET = { workloads: ['fleet'] }
const LONG_WINDOW = { workloads: ['longWindow'] }
const TRANSACTIONS = { workloads: ['transactions'] }
const WORKFLOWS = { workloads: ['workflows'] }
/** An attempt often waits for a further name until the lease of its owner's other name would expire, and a rival wants that one. */
const CONTENDED_WORKFLOWS: SeedFilter = {
  ...WORKFLOWS,
  stores: ['postgres', 'mysql', 'mongodb'],
  accepts({ names, leasesMs, features, processCount, operations, messageFaults }) {
    const isContended = names.length > 1 && processCount > 3 && operations.includes('mutex')
    return isContended && leasesMs[0] === 3_000 && features.includes('longWork') && messageFaults.delay === 0
  },
}
const ABANDONED = { workloads: ['abandonedRequests'] }
const YEAR = { workloads: ['year'] }
const MAINTENANCE = { workloads: ['maintenance'] }
const OVERLOAD = { workloads: ['overload'] }
const LATE = { workloads: ['lateRequests'] }
const selectLosses = (store: StoreName, fault: StoreFault, accepts = (_: Scenario) => true): SeedFilter => ({
  stores: [store],
  workloads: ['losses'],
  accepts: (scenario) => scenario.eventFaults.includes(fault) && accepts(scenario),
})
const hasLongerLease = ({ leasesMs, graceMs }: Scenario) => Math.max(...leasesMs) > graceMs
/** The window outlasts most outages, and no concurrency slot waits for the grace period instead. */
const usesLongQuota = ({ operations, rateLimit: { windowMs, concurrency }, graceMs }: Scenario) =>
  operations[0] === 'rateLimit' && windowMs >= 3_000 && windowMs < graceMs && concurrency === undefined
const usesSlots = ({ operations, rateLimit }: Scenario) => operations[0] === 'rateLimit' && rateLimit.concurrency !== undefined
const FLUSHES = selectLosses('redis', 'deleteData')
const GATE = ['this.monitor = graceMs > 0 ? store.lossMonitor : void 0', 'this.monitor = void 0'] as const
const VERIFICATION = ['!needsVerification || await this.host.verifyLocks()', 'true'] as const
const BACKLOG_ORDER = 'of operations) this.waiting.add(operation.key, operation, operation.isHolder === true'
const OLD_BACKLOG_ORDER = 'of operations) this.waiting.add(operation.key, operation, false'

/** The seeds that can show the fault, the code in `dist/` that it replaces, and the replacement. */
type Fault = readonly [filter: SeedFilter, code: string, replacement: string]

export const FAULTS: Record<string, Fault> = {
  'a semaphore counts holders instead of permits': [DATABASES, 'used += holder.claim.permits', 'used += 1'],
  'a renewed lease counts from its reply': [
    DATABASES,
    'lease.confirm(Math.min(validUntilMs,',
    'lease.confirm(Math.min(this.clock.now() + leaseMs,',
  ],
  'leases expire by the latest possible time': [DATABASES, 'const nowMs = interval.earliestMs', 'const nowMs = interval.latestMs'],
  'using() resolves after a loss': [DATABASES, '(lock.throwIfLost ?? !isHandled)', 'lock.throwIfLost'],
  'a system suspend is not counted': [DATABASES, 'this.totalSuspendedMs += suspendedMs', ''],
  'a holder starts with any lease': [DATABASES, '>= minStartingLeaseMs(ttlMs)', '> 0'],
  'a release does not report the tokens of handoffs': [DATABASES, 'if (holder) this.recordToken(fencingToken)', ''],
  'a write in doubt counts as written': [DATABASES, 'else if (wasWritten) resolveEntry', 'else resolveEntry'],
  'guard() does not mark the lock': [DATABASES, 'this.state.guardMark = ++this.state.lastToken', ''],
  'a failed request is not retried': [DATABASES, 'queue.pollTimer.scheduleRetry(', 'void ('],
  'a cached result ignores the lag of the clock': [SLOW_JOBS, 'keepMs + (this.context.clockLagMs ?? 0)', 'keepMs'],
  'a canceled request stays in the queue': [DATABASES, 'withdraw && !this.dequeue(id)', 'withdraw'],
  'the newest waiter goes first': [DATABASES, 'a.ticket < b.ticket', 'a.ticket > b.ticket'],
  'waiters of once() do not get its result': [DATABASES, 'effectiveTicket <= cachedResult.maxTicket', 'false'],
  'a scheduled job ignores missed ticks': [DATABASES, '(missedTicks + 1 - ', '(1 - '],
  'local handoffs are not counted': [DATABASES, 'this.handoffCount += 1', ''],
  'a crashed waiter is assigned its full lease': [
    { ...DATABASES, workloads: ['crashes'] },
    'Math.min(claimWindowMs, waiter.claim.ttlMs)',
    'waiter.claim.ttlMs',
  ],
  'a reservation lasts at most 2 s': [DATABASES, 'MAX_RESERVATION_MS = 3800', 'MAX_RESERVATION_MS = 2e3'],
  'a new connection does not subscribe again': [
    REDIS,
    'this.subscriptions.attach(transport)',
    'this.upSinceMs === (this.firstUpMs ??= this.upSinceMs) && this.subscriptions.attach(transport)',
  ],
  'a request times out half a second late': [DATABASES, 'this.timeouts.arm(pending, waitMs)', 'this.timeouts.arm(pending, waitMs + 500)'],
  'a holder verifies a forced release a second late': [
    DATABASES,
    'if (!coordinator.onChanged(id)) leaseManager.verify(id)',
    'if (!coordinator.onChanged(id)) this.context.clock.after(1e3, () => leaseManager.verify(id))',
  ],
  'guard() rejects every holder': [DATABASES, 'record.mark(id))).includes(false)', 'record.mark(id))).includes(true)'],
  'a single attempt for a shared lock always fails': [
    DATABASES,
    'if (waitMs === 0) return this.tryAcquire(pending)',
    'if (waitMs === 0) return claim.mode === "counted" ? resolve(null) : this.tryAcquire(pending)',
  ],
  'a shared lock ignores minHoldMs': [DATABASES, 'if (holder && keepMs > 0)', 'if (holder?.claim.mode === "exclusive" && keepMs > 0)'],
  'a rate limiter does not check its permits': [SMALL_LIMIT, 'permit.remainingMs >= this.windowMs', 'permit.remainingMs > 0'],
  'a short window ends a tenth early': [SMALL_LIMIT, 'isShortWindow(windowMs) ? windowMs *', 'isShortWindow(windowMs) ? 0.9 * windowMs *'],
  'a slot is released when its callback starts': [
    SMALL_LIMIT,
    'running = invoke(fn);',
    'running = invoke(fn); slot?.release().catch(() => {});',
  ],
  'a call starts with a lost slot': [SMALL_LIMIT, '(slot) => this.runInQuota(call, slot)', '() => this.runInQuota(call)'],
  'a pause leaves one permit': [PAUSES, 'permits: limiter.limit,', 'permits: Math.max(1, limiter.limit - 1),'],
  'a short pause ends a longer one': [{ ...REDIS, ...DISTANT }, 'other.untilMs <= untilMs &&', ''],
  'a distant store gets as few turns as a near one': [DISTANT, 'if (!roundTrip.isLong) return 0;', 'return 0;'],
  'an excess is not charged': [SMALL_LIMIT, 'if (excess > 0)', 'if (false)'],
  'a refund without pools stays in the store': [MERGED_REFUNDS, 'current.unused += permits;', ''],
  'a refund is repeated with the next merge': [
    MERGED_REFUNDS,
    'unused: change.permits - countUsed(entries)',
    'unused: entries.reduce((sum, entry) => sum + entry.unused, 0)',
  ],
  'a merge counts holders instead of permits': [MERGES, 'permits: used,', 'permits: Math.min(used, entries.length),'],
  'permits are never merged': [MERGES, 'mergeableCount >= MIN_MERGED_COUNT', 'false'],
  'a refund stays in its pool': [{ ...DATABASES, ...REFUNDS }, 'holder.claim.permits - refund', 'holder.claim.permits'],
  'the Lua leaves a refund in its pool': [{ ...REDIS, ...REFUNDS }, "-refund, '')", "0, '')"],
  'a repeated refund reduces its pool again': [{ ...DATABASES, ...REPEATS }, '.replace(item, ",")', ''],
  'the Lua reduces a pool again for a repeated refund': [{ ...REDIS, ...REPEATS }, 'head .. string.sub(r, last)', 'r'],
  'a late refund reduces the pool that follows a reset': [
    { ...DATABASES, ...RESETS },
    'const holder = holders[index];\n\tif (holder?.shares === void 0) return;',
    `const holder = holders[index];
    if (holder === void 0) {
      splitPools(holders);
      const other = holders.findLast(({ shares, claim }) => shares && claim.permits > refund);
      if (other) other.shares.text = other.shares.text.replace(/[0-9]+/, other.claim.permits -= refund);
      return;
    }`,
  ],
  'the Lua reduces the pool that follows a reset': [
    { ...REDIS, ...RESETS },
    "if not first or not string.find(id, '^pool%.')",
    `if r and not string.find(table.concat(redis.call('HVALS', z.key)), receipt, 1, true) then first, last = #r - 1, #r - 1 end
    if not first or not string.find(id, '^pool%.')`,
  ],
  'the permits that a killed process has not pooled are dropped': [
    { ...DATABASES, ...KILLS },
    'const { id, receipt, refund } = request;',
    '$& state.holders = state.holders.filter(({ shares, sinceMs }) => shares || sinceMs > nowMs - 1500);',
  ],
  'the Lua drops the permits that a killed process has not pooled': [
    { ...REDIS, ...KILLS },
    "if refund == '' then return '1' end",
    `for _, other in ipairs(redis.call('HKEYS', key)) do
      local left = string.find(other, '%.') and not string.find(other, '^pool%.') and parse_holder(nil, redis.call('HGET', key, other))
      if left and left.mode == 'c' and left.expires - left.lease < now - 1500 then redis.call('HDEL', key, other) end
    end $&`,
  ],
  'permits move to a pool only with a refund': [FLEET, 'this.sendToPool(move, untilMs);', '0;'],
  'only 20 processes can pool their permits': [
    { ...DATABASES, ...FLEET },
    'moveToPool(state.holders, holder, request)',
    'refund === void 0 && findSlot(state.holders, request.info) === "u" || $&',
  ],
  'a pool expires with the first of its permits': [{ ...DATABASES, ...LONG_WINDOW }, ' && previous.expiresAtMs > holder.expiresAtMs', ''],
  'the Lua expires a pool with the first of its permits': [
    { ...REDIS, ...LONG_WINDOW },
    'previous.expires > h.expires',
    'previous.expires > 0',
  ],
  'a pool expires a step late': [{ ...DATABASES, ...LONG_WINDOW }, 'Math.ceil(last.expiresAtMs)', '$& + stepMs'],
  'a guarded lock is handed off locally': [TRANSACTIONS, 'sharedGrant.disableHandoff();\n\tconst isFirstOfGrant', 'const isFirstOfGrant'],
  'a downgrade admits readers before the commit': [TRANSACTIONS, 'await waitForWriterCommit(store.guardRow(name), clock)', ''],
  'the attempts of an owner do not take turns': [
    WORKFLOWS,
    'const TURN_MODE = {',
    'const TURN_MODE = { mode: "counted", permits: 1, limit: 0 }, _ = {',
  ],
  'an attempt leaves no note': [WORKFLOWS, 'if (this.isSuperseded || keepMs <= 0', 'if (true || keepMs <= 0'],
  'an attempt keeps its provisional locks': [
    WORKFLOWS,
    '[...locks, ...kept].map((lock) => lock.releaseUnused())',
    'kept.map((lock) => lock.releaseUnused())',
  ],
  'restore() overlooks a waiting attempt': [WORKFLOWS, 'if (hold !== void 0) return hold;', 'return hold;'],
  'restore() finds a provisional lock': [WORKFLOWS, ' || ownership.isProvisional) continue', ') continue'],
  "an attempt does not renew its owner's names": [CONTENDED_WORKFLOWS, 'kept.map((lock) => lock.renewUntilStart())', '[]'],
  'the first name is not renewed during the wait for the second': [WORKFLOWS, 'part?.renewUntilStart?.()', 'void 0'],
  "an owner's handle is not checked": [
    WORKFLOWS,
    'if (lease.belongsTo === "owner") return this.watch(lease);',
    'if (lease.belongsTo === "owner") return;',
  ],
  'a second handle silences the first': [WORKFLOWS, 'if (sharedGrant.isRestored) return existing;', 'if (sharedGrant.isRestored) return;'],
  'a release does not end the other local handles': [WORKFLOWS, 'this.lease.markReleased();', ''],
  "close() releases an owner's lock": [
    WORKFLOWS,
    'lease.belongsTo === "process" || handle.state === "released"',
    'lease.belongsTo !== "restorer" || handle.state === "released"',
  ],
  'the Lua admits a holder if one permit is free': [REDIS, 'z.used + permits <= limit', 'z.used < limit'],
  'the Redis client keeps a view of its read buffer': [REDIS, '[Buffer.from(bytes.subarray(start))]', '[bytes.subarray(start)]'],
  'a renewal hides an expired co-holder': [REDIS, 'if h.permits == z.used then', 'if true then'],
  'a forced release does not skip the tokens of handoffs': [
    REDIS,
    'revoke(z, id, h)\npermits = permits',
    "redis.call('HDEL', z.key, id)\npermits = permits",
  ],
  'close() releases a restored lock': [
    {},
    'if (lease.belongsTo === "process" || handle.state === "released")',
    'if (lease.belongsTo === "process" || handle.state === "released" || (origin === "close" && lease.belongsTo === "owner" && lease.sharedGrant.isRestored))',
  ],
  'a grant whose reply was lost is orphaned': [ABANDONED, 'this.context.releaser.cancel(', 'if (!inDoubt) this.context.releaser.cancel('],
  'an unanswered release is not repeated': [
    ABANDONED,
    'if (status === "unanswered") this.send(name, id, getLatestExpiryMs(lease, nowMs), getOptions?.());',
    'if (status === "unanswered");',
  ],
  'a timer of more than 24.8 days fires at once': [
    YEAR,
    'Math.min(Math.max(0, Math.ceil(delayMs)),',
    'Math.min(Math.max(0, Math.ceil(delayMs))); (0,',
  ],
  'the key of a long lease expires after an hour': [{ ...REDIS, ...YEAR }, 'local ttl = math.max(lease + T,', 'local ttl = math.max(T,'],
  'a voter record expires after 30 days': [
    { ...QUORUM, ...YEAR },
    "redis.pcall('PEXPIRE', key, string.format('%.0f', 400 * DAY_MS))",
    "redis.pcall('PEXPIRE', key, string.format('%.0f', 30 * DAY_MS))",
  ],
  // A review would repair this fault, so it is disabled too.
  'a quarantine lasts for the longest lease ever used': [
    { ...QUORUM, ...YEAR },
    'remainingMs: ANNOUNCEMENT_TTL_MS + leaseMs',
    'remainingMs: (QuarantineReviewer.prototype.onQuarantined = () => {}, 1e11)',
  ],
  // It rarely shows, so the search is limited to the seeds in which no grace period protects a deleted lock.
  'a renewal accepts the grant of a late request': [
    { ...REDIS, ...LATE, accepts: ({ eventFaults, graceMs }) => eventFaults.includes('deleteData') && graceMs === 0 },
    '(reply) > sharedGrant.lastToken',
    '(reply) < 0',
  ],
  'a late yield takes back a newer vote': [{ ...QUORUM, ...LATE }, 'c.max_token and z.h.token <= c.max_token', 'c.max_token'],
  'a vote still counts after it was yielded': [
    { ...QUORUM, ...LATE },
    'this.yieldedTokens[index] = vote.fencingToken;',
    'return vote.fencingToken;',
  ],
  // Not in the tally, where the fault would usually repair itself: the lease that the tally counts is copied to the other servers.
  'a quorum counts the longest lease of any server': [
    { ...QUORUM, ...LATE, accepts: ({ messageFaults }) => messageFaults.loss > 0 },
    'attempt.reportedGrant = grant;',
    '$& grant.validUntilMs = Math.max(...tally.getValidGrants(0).map((vote) => vote.validUntilMs));',
  ],
  'a token is used before a majority has it': [QUORUM, 'isTokenConfirmed: confirmedToken !== void 0', 'isTokenConfirmed: true'],
  'a server that has lost its data votes at once': [
    { ...QUORUM, ...LATE },
    'const quarantineMs = isNew ? 0 :',
    'const quarantineMs = true ? 0 :',
  ],
  'a missed release is repeated for only five seconds': [MAINTENANCE, 'retryForMs: Math.max(leaseMs,', 'retryForMs: Math.max(0,'],
  'only a renewal copies a lock to the other servers': [
    MAINTENANCE,
    'start(index, lock, untilMs) {',
    '$& if (lock.isVerification || (lock.isLastChance && lock.attempt)) return;',
  ],
  'a long extension is not announced': [{ workloads: ['longExtension'] }, 'await this.admission.announceLease(ttlMs);', ''],
  'a review ignores the leases that are held': [{ workloads: ['longExtension'] }, 'Math.max(...leasesMs) +', ''],
  'no grace period on Redis': [selectLosses('redis', 'failover'), ...GATE],
  'no grace period on PostgreSQL': [selectLosses('postgres', 'failover'), ...GATE],
  'no grace period on MySQL': [selectLosses('mysql', 'failover'), ...GATE],
  'a grace period does not await the answers after a flush': [FLUSHES, 'if awaited <= 0 or remaining_ms <= 0 then', 'if true then'],
  'a grace period verifies no locks after a flush': [FLUSHES, ...VERIFICATION],
  'a grace period verifies no longer lease': [selectLosses('redis', 'failover', hasLongerLease), ...VERIFICATION],
  'no grace period after an eviction': [selectLosses('redis', 'evictKey'), 'if is_listed and not', 'if false and not'],
  'no grace period on an empty server': [
    selectLosses('redis', 'replaceServer'),
    'known && findLossSince(known, record, graceMs, rules)',
    'void 0',
  ],
  'no grace period for the quota of a limiter': [selectLosses('redis', 'failover', usesLongQuota), 'role?.grace === "none"', 'role?.grace'],
  'no grace period for the slots of a limiter': [
    selectLosses('redis', 'failover', usesSlots),
    'role?.grace === "none"',
    'role?.rateLimiter && role.grace !== "lease"',
  ],
  'a grace period after a durable restart': [
    selectLosses('redis', 'outage', ({ redis }) => redis.isDurable),
    ' || server.isDurable === true',
    '',
  ],
  'a grace period after a synchronous failover': [
    selectLosses('postgres', 'failover', ({ setup }) => setup.hasSynchronousStandby),
    'former.hasSynchronousStandbys && !former.isUnlogged',
    'false',
  ],
  'holders wait behind waiters on a database': [{ ...DATABASES, ...OVERLOAD }, 'if (isOfHolder) {', 'if (true) {'],
  'releases wait behind waiters on a database': [{ ...DATABASES, ...OVERLOAD }, '? "release" : "waiter"', '? "waiter" : "waiter"'],
  'holders wait behind waiters on Redis': [{ ...REDIS, ...OVERLOAD }, BACKLOG_ORDER, OLD_BACKLOG_ORDER],
  'holders wait behind waiters on a quorum': [{ ...QUORUM, ...OVERLOAD }, BACKLOG_ORDER, OLD_BACKLOG_ORDER],
  'results wait behind waiters on Redis': [
    { ...REDIS, ...OVERLOAD },
    BACKLOG_ORDER,
    `${BACKLOG_ORDER} && operation.kind !== "releaseWithResult"`,
  ],
}

/** Returns a message for each fault whose code does not occur exactly once in the simulated part of a build. */
export function findOutdatedFaults(dist: string): string[] {
  const allCode = readPackageCode(dist)
  return Object.entries(FAULTS).flatMap(([name, [, code]]) => {
    const matchCount = allCode.split(code).length - 1
    if (matchCount === 1) return []
    return `the code for "${name}" occurs ${matchCount} times in dist/. Update test/simulation/fault-list.ts: ${code}`
  })
}
