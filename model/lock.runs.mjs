// @ts-check
/** The runs of lock.pml: each checks one part of the protocol with the relevant claims and faults. bounds.pml explains the defines. */

/** @typedef {import('./check.mjs').Run} Run */
/** @typedef {Record<string, number>} Defines */

const MUTUAL_EXCLUSION = /exclusives==0/
const NO_PERMIT_LEAK = /used_permits==leased_permits/
const NO_GRANT_AFTER_RELEASE = /was_released/
const INITIAL_LEASE = /has_initial_lease/
const TOKEN_ORDER = /tokens_ordered/
const NO_STALE_WRITE = /writer_sequence>=written_sequence|delayed_sequence>=written_sequence|sequence\[i\]>=written_sequence/

const MUTEX = {}
const LOSSES = { LOSSES: 1 }
const THREE_CLAIMS = { CLAIMS: 3 }
const SEMAPHORE = { CLAIMS: 3, EXCLUSIVE: 0, LIMIT: 2 }
/** Holders subtract a margin of one tick from a lease of three. */
const SLOW_CLOCK = { LEASE: 3, WINDOW: 2, SLOW_TICKS: 1, MARGIN: 1 }
const HANDOFF = { FENCE: 1, HANDOFF: 1, RENEW_LEASES: 0 }
/** A holder needs two of three ticks, and the claim window has one. */
const START = { CHECK_INITIAL_LEASE: 1, LEASE: 3 }
const START_AFTER_HANDOFF = { ...START, ...HANDOFF, RENEW_LEASES: 1 }
const FENCE = { ...HANDOFF, WRITES: 1 }
const FORCED_RELEASE = { ...HANDOFF, FORCED_RELEASES: 1, TOKENS: 5 }
const DATA_LOSS = { ...HANDOFF, RESTARTS: 1, TOKENS: 5 }
/** No lease expires here, because a tick does not advance the clock of tokens, and only a forced release should put tokens ahead of it. */
const FORCED_RELEASE_AND_DATA_LOSS = { ...THREE_CLAIMS, FENCE: 1, RENEW_LEASES: 0, FORCED_RELEASES: 2, RESTARTS: 1, LEASES_EXPIRE: 0 }
const COUNTED = { ...FORCED_RELEASE, ...SEMAPHORE, RESTARTS: 1, LEASES_EXPIRE: 0, TOKENS: 4 }
const NO_SKIP = { ...FENCE, SKIP_TOKENS: 0 }
const ROLLBACK = { FENCE: 1, WRITES: 1, CLOCK_ROLLBACKS: 1 }
const HANDOFF_AND_ROLLBACK = { FENCE: 1, HANDOFF: 1, CLOCK_ROLLBACKS: 1, TOKENS: 6 }
/** Every holder releases, and no waiter aborts. */
const COOPERATIVE = { ABORT: 0, RENEW_LEASES: 0, TIMELY_DELIVERY: 1 }
const NOTIFICATIONS_ONLY = { ...COOPERATIVE, ...THREE_CLAIMS, POLL: 0 }
const LOST_MESSAGE = { ...COOPERATIVE, ...LOSSES }
const OVERTAKING = { ...COOPERATIVE, ...THREE_CLAIMS, REPEAT: 1 }

/**
 * @param {string} name
 * @param {Defines} defines
 * @param {string} [ltl]
 * @returns {Run}
 */
const holds = (name, defines, ltl) => ({ model: 'lock.pml', name, defines, check: ltl ? 'liveness' : 'safety', ltl, expect: 'holds' })

/**
 * @param {string} name describes the bug
 * @param {Defines} defines the defines of a run that holds
 * @param {Defines} mutation
 * @param {RegExp} violates
 * @param {string} [ltl]
 * @returns {Run}
 */
const caught = (name, defines, mutation, violates, ltl) => ({
  ...holds(`mutation: ${name}`, { ...defines, ...mutation }, ltl),
  expect: 'violated',
  violates,
})

export default [
  // Longest first, so that the parallel jobs finish at about the same time.
  holds('mutex: three claims, a lost connection', { ...THREE_CLAIMS, ...LOSSES, RENEW_LEASES: 0 }),
  holds('progress: three claims, a lost message, a crash', { ...COOPERATIVE, ...THREE_CLAIMS, LOSSES: 1, CRASHES: 1 }, 'all_claims_finish'),
  holds('semaphore with two permits: three claims', SEMAPHORE),
  holds('semaphore with two permits: one claim requests both', { ...SEMAPHORE, TWO_PERMITS: 1 }),
  holds('semaphore with two permits: one claim has a limit of one', { ...SEMAPHORE, LOWER_LIMIT: 1 }),
  holds('read-write lock: a writer and two readers', { CLAIMS: 3, EXCLUSIVE: 1, LIMIT: 9 }),
  holds('mutex: three claims', THREE_CLAIMS),
  holds('mutex: two claims', MUTEX),
  holds('mutex: two claims, a lost connection', LOSSES),
  holds('mutex: two claims, two lost connections, a crash', { LOSSES: 2, CRASHES: 1 }),
  holds('mutex: one process has a slow clock', SLOW_CLOCK),
  holds('tokens: local handoffs and a delayed write', FENCE),
  holds('tokens: server clock rollback', ROLLBACK),
  holds('tokens: local handoffs and server clock rollback', HANDOFF_AND_ROLLBACK),
  holds('tokens: server restart with data loss', { FENCE: 1, WRITES: 1, RESTARTS: 1 }),
  holds('tokens: local handoffs and a forced release', FORCED_RELEASE),
  holds('tokens: local handoffs and data loss', DATA_LOSS),
  holds('tokens: two forced releases and data loss', FORCED_RELEASE_AND_DATA_LOSS),
  holds('tokens: semaphore handoffs, a forced release and data loss', COUNTED),
  holds('tokens: two readers, a writer and a forced release', { ...FORCED_RELEASE, CLAIMS: 3, EXCLUSIVE: 4, LIMIT: 9, LEASES_EXPIRE: 0 }),
  holds('tokens: expiry on a server that skips no tokens', NO_SKIP),
  holds('initial lease: replies and pushed grants', START),
  holds('initial lease: local handoffs', START_AFTER_HANDOFF),
  holds('initial lease: a slow clock, a lost connection', { ...START, ...SLOW_CLOCK, ...LOSSES }),
  holds('initial lease: semaphore', { ...START, EXCLUSIVE: 0, LIMIT: 2, TWO_PERMITS: 1 }),
  holds('progress: notifications only, none lost', NOTIFICATIONS_ONLY, 'all_claims_finish'),
  holds(
    'progress: notifications only, semaphore with different limits',
    { ...NOTIFICATIONS_ONLY, EXCLUSIVE: 0, LIMIT: 2, LOWER_LIMIT: 1 },
    'all_claims_finish',
  ),
  holds('progress: a lost message', LOST_MESSAGE, 'all_claims_finish'),
  holds('progress: server restart with data loss', { ...COOPERATIVE, RESTARTS: 1 }, 'all_claims_finish'),
  holds('progress: no starvation while other claims repeat', OVERTAKING, 'first_claim_finishes'),

  caught('a release does not check the owner', THREE_CLAIMS, { RELEASE_WITHOUT_OWNER_CHECK: 1 }, MUTUAL_EXCLUSION),
  caught('a renewal does not check the owner', MUTEX, { RENEW_WITHOUT_OWNER_CHECK: 1 }, MUTUAL_EXCLUSION),
  caught('a renewal recreates the lock', MUTEX, { RENEW_RECREATES: 1 }, MUTUAL_EXCLUSION),
  caught('a lease counts from the reply', MUTEX, { COUNT_FROM_REPLY: 1 }, MUTUAL_EXCLUSION),
  caught('a stale pushed grant is used', MUTEX, { TRUST_STALE_GRANTS: 1 }, MUTUAL_EXCLUSION),
  caught('no safety margin for slow clocks', SLOW_CLOCK, { NO_MARGIN: 1 }, MUTUAL_EXCLUSION),
  caught('a renewal postpones the expiry check for all holders', SEMAPHORE, { RENEW_FOR_ALL: 1 }, NO_PERMIT_LEAK),
  caught('a canceled id is granted', LOSSES, { IGNORE_TOMBSTONES: 1 }, NO_GRANT_AFTER_RELEASE),
  caught('a claim with an in-doubt request is canceled only once', LOSSES, { CANCEL_ONCE: 1 }, NO_GRANT_AFTER_RELEASE),
  caught('a request that fails after its claim has settled is ignored', LOSSES, { IGNORE_LATE_FAILURE: 1 }, NO_GRANT_AFTER_RELEASE),
  caught("a token is the server's time", ROLLBACK, { TOKEN_IS_TIME: 1 }, TOKEN_ORDER),
  caught('a handoff reuses the token', FENCE, { HANDOFF_SAME_TOKEN: 1 }, NO_STALE_WRITE),
  caught("local tokens increase faster than the server's time", NO_SKIP, { HANDOFF_TOO_FAST: 1 }, TOKEN_ORDER),
  caught('a release does not report the last token', HANDOFF_AND_ROLLBACK, { NO_TOKEN_REPORT: 1 }, TOKEN_ORDER),
  caught('handoff tokens follow the clock', DATA_LOSS, { HANDOFF_FOLLOWS_CLOCK: 1 }, TOKEN_ORDER),
  caught('handoff tokens have no upper bound', FORCED_RELEASE, { UNLIMITED_HANDOFFS: 1 }, TOKEN_ORDER),
  caught('a forced release skips no tokens', FORCED_RELEASE, { SKIP_TOKENS: 0 }, TOKEN_ORDER),
  caught('an expiry skips no tokens', HANDOFF_AND_ROLLBACK, { SKIP_TOKENS: 0 }, TOKEN_ORDER),
  caught("a newer grant's tokens are used without confirmation", COUNTED, { BORROW_UNCONFIRMED: 1 }, TOKEN_ORDER),
  caught('(assumption) the clock has not passed the lost tokens', DATA_LOSS, { RESTART_TOO_SOON: 1 }, TOKEN_ORDER),
  caught(
    '(assumption) the lost tokens were ahead of the clock',
    FORCED_RELEASE_AND_DATA_LOSS,
    { RESTART_AFTER_GRANT_TIME: 1 },
    TOKEN_ORDER,
  ),
  caught('(assumption) a renewal extends a later grant of its id', FENCE, { RENEW_LATER_GRANT: 1 }, TOKEN_ORDER),
  caught('a holder starts with the claim window', START, { START_SHORT_PUSH: 1 }, INITIAL_LEASE),
  caught('a holder starts after a late reply', START, { START_LATE_REPLY: 1 }, INITIAL_LEASE),
  caught('a holder starts with any lease that is handed off', START_AFTER_HANDOFF, { HANDOFF_SHORT_LEASE: 1 }, INITIAL_LEASE),
  caught('a holder starts without a check after its handoff', START_AFTER_HANDOFF, { CHECK_ONLY_AT_HANDOFF: 1 }, INITIAL_LEASE),
  caught(
    'a release does not grant to the next waiter',
    NOTIFICATIONS_ONLY,
    { NO_GRANT_ON_RELEASE: 1 },
    /all_claims_finish/,
    'all_claims_finish',
  ),
  caught('no polling after a lost message', LOST_MESSAGE, { POLL: 0 }, /all_claims_finish/, 'all_claims_finish'),
  caught('the queue is LIFO', OVERTAKING, { LIFO_QUEUE: 1 }, /first_claim_finishes/, 'first_claim_finishes'),
]
