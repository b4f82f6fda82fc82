/*
 * Bounds and features of a run, with their defaults. lock.runs.mjs overrides them. Any define that is not listed here is a mutation: a deliberate
 * bug in the protocol.
 */

/* The number of claims, at most four. Each claim runs once, so a process that acquires repeatedly is modeled as several claims. */
#ifndef CLAIMS
#define CLAIMS 2
#endif

/* Bit masks of claim types. A mutex or a writer is exclusive; other claims request one or two of LIMIT permits. */
#ifndef EXCLUSIVE
#define EXCLUSIVE 255
#endif
#ifndef TWO_PERMITS
#define TWO_PERMITS 0
#endif
#ifndef LIMIT
#define LIMIT 1
#endif
/* Bit mask of the claims that are configured with a limit of LIMIT - 1. */
#ifndef LOWER_LIMIT
#define LOWER_LIMIT 0
#endif
#define IS_EXCLUSIVE(id) ((EXCLUSIVE >> (id)) & 1)
#define PERMITS(id) (1 + ((TWO_PERMITS >> (id)) & 1))
#define LIMIT_OF(id) (LIMIT - ((LOWER_LIMIT >> (id)) & 1))

/* In clock ticks: the lease, the claim window, and the safety margin that a holder subtracts from both because its clock may be slow. */
#ifndef LEASE
#define LEASE 2
#endif
#ifndef WINDOW
#define WINDOW 1
#endif
#ifdef NO_MARGIN
#undef MARGIN
#endif
#ifndef MARGIN
#define MARGIN 0
#endif

/* Fault budgets: broken connections or lost messages, process crashes, server restarts with data loss, rollbacks of the server's clock, and ticks
   that the first claim's clock misses. */
#ifndef LOSSES
#define LOSSES 0
#endif
#ifndef CRASHES
#define CRASHES 0
#endif
#ifndef RESTARTS
#define RESTARTS 0
#endif
#ifndef CLOCK_ROLLBACKS
#define CLOCK_ROLLBACKS 0
#endif
#ifndef SLOW_TICKS
#define SLOW_TICKS 0
#endif
/* The number of forced releases and steals. */
#ifndef FORCED_RELEASES
#define FORCED_RELEASES 0
#endif

/* Client behavior. 1 enables a feature. */
#ifndef ABORT
#define ABORT 1             /* abort while waiting */
#endif
#ifndef RENEW_LEASES
#define RENEW_LEASES 1      /* renew while holding; the renewal before a start is always enabled */
#endif
#ifndef POLL
#define POLL 1           /* repeat the request without a notification: periodic poll, lease expiry or reconnect */
#endif
#ifndef HANDOFF
#define HANDOFF 0           /* hand off to the next claim in the same process; requires FENCE */
#endif
#ifndef REPEAT
#define REPEAT 0           /* all claims except the first acquire repeatedly */
#endif

/* 1: check the lease that a holder starts with. Off by default, so that a mutation that overestimates a lease continues until there are two holders. */
#ifndef CHECK_INITIAL_LEASE
#define CHECK_INITIAL_LEASE 0
#endif

/* 0: the clock never ticks. */
#ifndef LEASES_EXPIRE
#define LEASES_EXPIRE 1
#endif
/* 1: replies and pushed grants arrive before their lease expires, unless they are lost, and a renewal before a start takes less than a tick.
   Liveness cannot hold without this assumption. */
#ifndef TIMELY_DELIVERY
#define TIMELY_DELIVERY 0
#endif

/* 1: model fencing tokens. Tokens are unbounded, so the run is limited to TOKENS grants and handoffs. */
#ifndef FENCE
#define FENCE 0
#endif
#ifndef TOKENS
#define TOKENS 4
#endif
/* 1: holders write to a resource that checks their tokens. Requires FENCE and exclusive claims. */
#ifndef WRITES
#define WRITES 0
#endif
/* The tokens reserved for local handoffs with an exclusive grant (1,000 in the code), and with a counted grant (15). */
#ifndef HANDOFF_TOKENS
#define HANDOFF_TOKENS 2
#endif
#ifndef SPARE_TOKENS
#define SPARE_TOKENS 2
#endif
/* 0: the server does not skip the reserved tokens of a holder that it removes, as in older versions. */
#ifndef SKIP_TOKENS
#define SKIP_TOKENS 1
#endif
