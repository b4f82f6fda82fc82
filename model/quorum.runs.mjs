const leases = { model: 'quorum-leases.pml', check: 'safety' }
const start = { model: 'quorum-start.pml', check: 'safety' }
const votes = { model: 'quorum.pml', check: 'safety' }

/** One server is dead, so a claim needs both others. Claims await all replies and no lease expires, so a deadlock is permanent. */
const splitVote = { DEAD: 1, LEASES_EXPIRE: 0, AWAIT_ALL_REPLIES: 1, LOSSY_SERVERS: 2, LOSSES: 1 }
const tokens = { MAX_TOKEN: 3, LEASES_EXPIRE: 2 }
const lostTokens = { MAX_TOKEN: 1, LEASES_EXPIRE: 2, DATA_LOSSES: 1 }

/** @type {import('./check.mjs').Run[]} */
export default [
  { ...votes, name: 'quorum: two claims', defines: {}, expect: 'holds' },
  { ...votes, name: 'quorum: delayed and lost requests', defines: { LOSSY_SERVERS: 1, ABORT: 1 }, expect: 'holds' },
  { ...votes, name: 'quorum: process crashes', defines: { CRASH: 1 }, expect: 'holds' },
  { ...votes, name: 'quorum: three claims', defines: { CLAIMS: 3, LEASES_EXPIRE: 0 }, expect: 'holds' },
  { ...votes, name: 'quorum: servers lose data one at a time', defines: { DATA_LOSSES: 1 }, expect: 'holds' },
  {
    ...votes,
    name: 'quorum: servers lose data one at a time, with a long lease',
    defines: { DATA_LOSSES: 1, LONG_LEASE: 1 },
    expect: 'holds',
  },
  { ...votes, name: 'quorum: two of three servers lose data together', defines: { DATA_LOSSES: 2 }, expect: 'holds' },
  { ...votes, name: 'quorum: all servers are new', defines: { NEW_SERVERS: 3 }, expect: 'holds' },
  { ...votes, name: 'quorum: one server loses data and one is new', defines: { DATA_LOSSES: 1, NEW_SERVERS: 1 }, expect: 'holds' },
  {
    ...votes,
    name: 'quorum: one server loses data and one is new, with a long lease',
    defines: { DATA_LOSSES: 1, NEW_SERVERS: 1, LONG_LEASE: 1 },
    expect: 'holds',
  },
  { ...votes, name: 'quorum: tokens and a fenced resource', defines: tokens, expect: 'holds' },
  { ...votes, name: 'quorum: a server loses its tokens', defines: lostTokens, expect: 'holds' },
  { ...votes, name: 'quorum: a lost request and a dead server', defines: splitVote, expect: 'holds' },
  { ...votes, name: 'quorum: split votes resolve', defines: splitVote, check: 'liveness', ltl: 'splitVotesResolve', expect: 'holds' },
  ...[
    mutation('(documented limit) all servers ever used lose their data', { DATA_LOSSES: 2 }, { NEW_SERVERS: 1 }, /mutualExclusion/),
    mutation('(documented limit) lost tokens and large clock skew', lostTokens, { CLOCK_SKEW: 1 }, /tokensIncrease/),
    mutation('half of the servers are enough', {}, { HALF_IS_ENOUGH: 1 }, /mutualExclusion/),
    mutation('no quarantine after data loss', { DATA_LOSSES: 1 }, { NO_QUARANTINE: 1 }, /mutualExclusion/),
    mutation('a blank majority counts as new', { DATA_LOSSES: 1, NEW_SERVERS: 1 }, { MAJORITY_IS_ALL: 1 }, /mutualExclusion/),
    mutation('only one peer is queried for the longest lease', { DATA_LOSSES: 1, LONG_LEASE: 1 }, { QUERY_ONE_PEER: 1 }, /mutualExclusion/),
    mutation('a review does not wait for old votes', { DATA_LOSSES: 1, LONG_LEASE: 1 }, { REVIEW_AT_ONCE: 1 }, /mutualExclusion/),
    mutation('a review scans only one peer', { DATA_LOSSES: 1, LONG_LEASE: 1 }, { REVIEW_ONE_PEER: 1 }, /mutualExclusion/),
    mutation('a review trusts a peer that has lost data', { DATA_LOSSES: 1, LONG_LEASE: 1 }, { REVIEW_ANY_PEER: 1 }, /mutualExclusion/),
    mutation('a late yield releases a newer grant', { LOSSY_SERVERS: 1, ABORT: 1 }, { YIELD_ANY_GRANT: 1 }, /mutualExclusion/),
    mutation('a grant counts while its yield is in flight', { LOSSY_SERVERS: 1, ABORT: 1 }, { YIELD_ONCE: 1 }, /mutualExclusion/),
    mutation('a late request of a finished claim is granted', { LOSSY_SERVERS: 1, ABORT: 1 }, { NO_TOMBSTONE: 1 }, /noLeftovers/),
    mutation('a token is used before a majority knows it', tokens, { USE_UNCONFIRMED_TOKEN: 1 }, /tokensIncrease/),
    mutation('the resource ignores tokens', tokens, { NO_FENCE: 1 }, /noStaleWrite/),
    mutation('minority grants are kept after a split vote', splitVote, { KEEP_MINORITY: 1 }, /noDeadlock/),
    mutation('a lost yield is not retried', splitVote, { YIELD_ONCE: 1 }, /noDeadlock/),
  ],
  { ...leases, name: 'quorum: clocks, renewals and data loss', defines: {}, expect: 'holds' },
  ...[
    mutation('a lease counts from the reply', {}, { COUNT_FROM_REPLY: 1 }, /mutualExclusion/, leases),
    mutation('no safety margin for clock drift', {}, { NO_MARGIN: 1 }, /mutualExclusion/, leases),
    mutation('no quarantine after data loss, with clocks', {}, { NO_QUARANTINE: 1 }, /mutualExclusion/, leases),
  ],
  { ...start, name: 'quorum: bootstrap of new servers', defines: {}, expect: 'holds' },
  { ...start, name: 'quorum: bootstrap while a server loses data', defines: { DATA_LOSSES: 1 }, expect: 'holds' },
  ...[
    mutation('bootstrap checks only a majority', { DATA_LOSSES: 1 }, { MAJORITY_IS_ALL: 1 }, /mutualExclusion/, start),
    mutation('a server votes before its peers are notified', { DATA_LOSSES: 1 }, { NO_NOTIFICATION: 1 }, /mutualExclusion/, start),
    mutation('a quarantine ends before a majority is notified', { DATA_LOSSES: 1 }, { NOTIFY_TOO_FEW: 1 }, /mutualExclusion/, start),
    mutation('a peer list is overwritten', { DATA_LOSSES: 1 }, { OVERWRITE_PEERS: 1 }, /mutualExclusion/, start),
    mutation('data loss during bootstrap is ignored', { DATA_LOSSES: 1 }, { IGNORE_INCARNATION: 1 }, /mutualExclusion/, start),
  ],
  {
    ...{
      model: 'quorum.pml',
      name: 'quorum, mutation: servers order their queues differently',
      check: 'liveness',
      ltl: 'splitVotesResolve',
    },
    ...{ defines: { ...splitVote, PER_SERVER_ORDER: 1 }, expect: 'violated', violates: /splitVotesResolve/ },
  },
]

/**
 * @param {string} name
 * @param {Record<string, number>} defines the defines of a run that holds
 * @param {Record<string, number>} change the define that introduces the bug
 * @param {RegExp} violates
 * @param {{ model: string, check: string }} base
 * @returns {import('./check.mjs').Run}
 */
function mutation(name, defines, change, violates, base = votes) {
  return { ...base, name: `quorum, mutation: ${name}`, defines: { ...defines, ...change }, expect: 'violated', violates }
}
