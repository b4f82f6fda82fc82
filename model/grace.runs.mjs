const holds = { model: 'grace.pml', check: 'safety', expect: 'holds' }
const caught = { ...holds, expect: 'violated', violates: /mutualExclusion/ }

const restart = { RESTART: 1, DOWNTIME: 1 }
const failover = { FAILOVER: 1 }
const flush = { FLUSH: 1, LOST_SUBSCRIPTION: 1 }
const anyLoss = { RESTART: 1, FAILOVER: 1, FLUSH: 1 }
const newcomer = { ...anyLoss, NEWCOMER: 1 }
const longLease = { ...anyLoss, LONG_LEASE: 1 }
const twoLosses = { RESTART: 1, FLUSH: 1, LOSSES: 2, GRACE: 1 }

/** @type {import('./check.mjs').Run[]} */
export default [
  { ...holds, name: 'grace: a restart after refused connections', defines: restart },
  { ...holds, name: 'grace: a failover', defines: failover },
  { ...holds, name: 'grace: a flush', defines: flush },
  { ...holds, name: 'grace: any loss, and a process that remembers no server', defines: newcomer },
  { ...holds, name: 'grace: any loss, and a lease that is longer than the pause', defines: longLease },
  { ...holds, name: 'grace: two restarts or flushes', defines: twoLosses },
  { ...holds, name: 'grace: two failovers', defines: { ...failover, LOSSES: 2, GRACE: 1 } },
  { ...holds, name: 'grace: a flush, and a third process that may close', defines: { FLUSH: 1, PROCESSES: 3 } },
  { ...caught, name: 'grace, mutation: no gate after a restart', defines: { ...restart, NO_GATE: 1 } },
  { ...caught, name: 'grace, mutation: no gate after a failover', defines: { ...failover, NO_GATE: 1 } },
  { ...caught, name: 'grace, mutation: no gate after a flush', defines: { ...flush, NO_GATE: 1 } },
  { ...caught, name: 'grace, mutation: no call after a flush', defines: { ...flush, NO_CALL: 1 } },
  { ...caught, name: 'grace, mutation: a grant is not confirmed after a doubt', defines: { ...flush, NO_CONFIRMATION: 1 } },
  { ...caught, name: 'grace, mutation: locks are not verified', defines: { ...flush, NO_VERIFICATION: 1 } },
  { ...caught, name: 'grace, mutation: a process answers before it has verified', defines: { ...flush, EARLY_ANSWER: 1 } },
  { ...caught, name: 'grace, mutation: an answer counts twice', defines: { ...flush, COUNT_TWICE: 1 } },
  { ...caught, name: 'grace, mutation: a process answers without a subscription', defines: { ...flush, STALE_SUBSCRIPTION: 1 } },
  { ...caught, name: 'grace, mutation: the stamp of a grant is ignored', defines: { ...flush, IGNORE_STAMP: 1 } },
  { ...caught, name: 'grace, mutation: a reconnect is no doubt', defines: { ...failover, TRUST_RECONNECT: 1 } },
  { ...caught, name: 'grace, mutation: the remembered server is ignored', defines: { ...restart, IGNORE_REMEMBERED: 1 } },
  { ...caught, name: 'grace, mutation: the record of another server is ignored', defines: { ...newcomer, IGNORE_RECORD: 1 } },
  { ...caught, name: 'grace, mutation: a young server is used at once', defines: { ...newcomer, NO_SETTLING: 1 } },
  { ...caught, name: 'grace, mutation: a verification does not renew', defines: { ...longLease, VERIFY_WITHOUT_RENEWAL: 1 } },
  { ...caught, name: 'grace, mutation: a flush ends the pause of an earlier loss', defines: { ...twoLosses, FORGET_PAUSE: 1 } },
  { ...caught, name: 'grace, limit: a new process comes before any report', defines: { ...newcomer, LATE_REPORT: 1 } },
  { ...caught, name: 'grace, limit: the holder of a long lease is blocked', defines: { ...longLease, BLOCKED_HOLDER: 1 } },
  { ...caught, name: 'grace, limit: a holder is disconnected at a flush', defines: { ...flush, DISCONNECTED_HOLDER: 1 } },
  { ...caught, name: 'grace, limit: connections are refused while the server runs', defines: { ...restart, REFUSED_WHILE_UP: 1 } },
]
