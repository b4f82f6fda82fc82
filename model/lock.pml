/*
 * The lock protocol with one server. Claims acquire, wait, hold, renew, hand off, release, crash and pause. Requests, replies and pushed grants
 * can be lost, delayed or reordered. README.md explains the model, and maps the Lua scripts to its steps.
 */
#include "reached.pml"
#include "bounds.pml"

/* The state of a claim. A STARTING claim has the lock, but its caller does not run yet.
   The server knows that a CRASHED claim has no subscriber; a CRASHED_UNDETECTED claim's connection stays open. */
mtype:phases = { IDLE, WAITING, STARTING, HOLDING, RELEASING, DONE, CRASHED, CRASHED_UNDETECTED };
/* The message in flight between a claim and the server. Replies that do not change the claim's state are not modeled. */
mtype:messages = { NO_MESSAGE, ACQUIRE, GRANTED, RENEW, RENEWED };

mtype:phases phase[CLAIMS] = IDLE;
mtype:messages in_flight[CLAIMS] = NO_MESSAGE;
byte validity[CLAIMS];           /* ticks for which a lease granted by the request in flight is certainly valid */
byte lease[CLAIMS];           /* ticks until the holder's own deadline */
byte pushed[CLAIMS];          /* a pushed grant in flight, encoded like server_lease; EXPIRED if it is stale */
bool late_request[CLAIMS];           /* a failed request that may still reach the server */
bool in_doubt[CLAIMS];          /* the claim knows that it may have a late request */
byte pending_releases[CLAIMS];         /* releases or cancellations that the server has not acknowledged */
bool will_retry[CLAIMS];         /* the renewal before the start failed, so the claim acquires again after its release */
byte unfinished = CLAIMS;
byte clock_rollbacks = CLOCK_ROLLBACKS;
byte restarts = RESTARTS;
byte slow_ticks = SLOW_TICKS;
byte losses = LOSSES;
byte crashes = CRASHES;
byte forced_releases = FORCED_RELEASES;

#include "tokens.pml"
#include "server.pml"

#define IS_FINISHED(id) (phase[id] == DONE || phase[id] == CRASHED || phase[id] == CRASHED_UNDETECTED)
#define IS_VALID(id) (phase[id] == HOLDING && lease[id] > 0)
#define HAS_LOCK(id) (phase[id] == STARTING || phase[id] == HOLDING)
#define HAS_TWO_THIRDS(ticks) (3 * (ticks) >= 2 * LEASE)
#define CAN_START(id) (HAS_TWO_THIRDS(lease[id]) && IS_TOKEN_CONFIRMED(id))

/* Symmetry reduction: claims of the same kind are interchangeable, so they start in a fixed order. */
#define IS_NEXT(id) (id == 0 || REPEAT || phase[(id + CLAIMS - 1) % CLAIMS] != IDLE || KIND(id) != KIND((id + CLAIMS - 1) % CLAIMS))
#define KIND(id) (IS_EXCLUSIVE(id) + 2 * PERMITS(id) + 8 * (SLOW_TICKS && id == 0) + 16 * (HANDOFF && !IS_EXCLUSIVE(id) && id < 2))

hidden byte holders, exclusives, permits, has_initial_lease;

/* At most LIMIT permits are valid at once, and an exclusive holder is the only holder, except after data loss or a forced release. */
inline check_holders() {
  skip;
#if !RESTARTS && !FORCED_RELEASES
  holders = 0;
  exclusives = 0;
  permits = 0;
  for (other : 0 .. CLAIMS - 1) {
    if
    :: IS_VALID(other) ->
      holders++;
      exclusives = exclusives + IS_EXCLUSIVE(other);
      permits = permits + PERMITS(other)
    :: else
    fi
  }
  assert(exclusives == 0 || holders == 1);
  assert(permits <= LIMIT)
#endif
}

inline send_acquire(id) {
  in_flight[id] = ACQUIRE;
  validity[id] = LEASE - MARGIN
}

/* The caller's code starts, with at least two thirds of the lease: by its own clock, and on the server unless the lock was taken away. */
inline start_holding(id) {
  phase[id] = HOLDING;
  printf("claim %d acquires the lock for %d ticks\n", id, lease[id]);
  use_token(id);
  check_holders();
#if CHECK_INITIAL_LEASE
  has_initial_lease = HAS_TWO_THIRDS(lease[id]) && (RESTARTS || FORCED_RELEASES || HAS_TWO_THIRDS(server_lease[id] - EXPIRED));
  assert(has_initial_lease)
#endif
}

/* A pause between a message and this check is equivalent to a later message, so both are one step. */
inline try_start(id) {
  if
  :: phase[id] == STARTING && CAN_START(id) -> start_holding(id)
  :: else
  fi
}

inline receive_grant(id, ticks) {
  phase[id] = STARTING;
  lease[id] = ticks;
  validity[id] = 0;
  pushed[id] = NONE;
  clear_ticket(id);
  printf("claim %d receives its grant\n", id)
}

/* If a request is in doubt, the claim releases twice: one of the releases finds nothing, and leaves a tombstone. */
inline start_release(id) {
  will_retry[id] = !ABORT && phase[id] == STARTING; /* with ABORT, another claim models the retry */
  phase[id] = RELEASING;
  in_flight[id] = (in_flight[id] == ACQUIRE -> ACQUIRE : NO_MESSAGE);
  lease[id] = 0;
  validity[id] = 0;
  pushed[id] = NONE;
#ifdef CANCEL_ONCE
  pending_releases[id] = 1;
#else
  pending_releases[id] = (in_doubt[id] -> 2 : 1);
#endif
  in_doubt[id] = false;
  clear_ticket(id)
}

inline finish(id, final_phase) {
  clear_token(id);
  phase[id] = final_phase;
  lease[id] = 0;
  validity[id] = 0;
  pushed[id] = NONE;
  pending_releases[id] = 0;
  in_doubt[id] = false;
  unfinished--;
  clear_ticket(id)
}

proctype claim(byte i) {
#if FENCE
end: /* a valid end state: the run stops at its token bound */
#endif
  do
  :: d_step { phase[i] == IDLE && IS_NEXT(i) && WITHIN_TOKEN_BOUND ->
      phase[i] = WAITING;
      send_acquire(i);
      printf("claim %d requests the lock\n", i)
    }

  /* The server receives the request. A claim that is no longer waiting ignores the reply. */
  :: atomic { in_flight[i] == ACQUIRE -> CHOOSE_PUSHED_LEASE; d_step {
      acquire(i);
      if
      :: phase[i] == WAITING && caller_granted ->
        in_flight[i] = GRANTED;
        FENCE_ONLY(reply_grant[i] = server_grant[i]);
        printf("the server grants the lock to claim %d\n", i)
      :: else -> in_flight[i] = NO_MESSAGE; validity[i] = 0; printf("the server receives the request of claim %d\n", i)
      fi
    } }
  :: d_step { in_flight[i] == GRANTED ->
      in_flight[i] = NO_MESSAGE;
      if
      :: phase[i] == WAITING && validity[i] > 0 ->
#ifdef COUNT_FROM_REPLY
        validity[i] = LEASE - MARGIN;
#endif
        receive_token(i, reply_grant[i]);
        receive_grant(i, validity[i]);
#ifdef START_LATE_REPLY
        start_holding(i);
#endif
        try_start(i);
        REACHED("acquired by a reply")
      :: else -> validity[i] = 0 /* the grant is stale, or the claim is no longer waiting */
      fi;
      FENCE_ONLY(reply_grant[i] = 0)
    }

  /* The periodic poll, and any other reason to repeat the request. */
  :: d_step { POLL && phase[i] == WAITING && in_flight[i] == NO_MESSAGE && WITHIN_TOKEN_BOUND ->
      send_acquire(i);
      printf("claim %d polls\n", i)
    }

  /* A pushed grant arrives. */
  :: d_step { phase[i] == WAITING && pushed[i] != NONE ->
      if
#ifdef TRUST_STALE_GRANTS
      :: pushed[i] != NONE -> receive_grant(i, LEASE - MARGIN); try_start(i)
#endif
      :: pushed[i] > EXPIRED ->
        receive_token(i, pushed_grant[i]);
        receive_grant(i, pushed[i] - EXPIRED);
#ifdef START_SHORT_PUSH
        start_holding(i);
#endif
        try_start(i);
        if
        :: phase[i] == HOLDING -> REACHED("acquired by a pushed grant")
        :: else -> REACHED("a pushed grant is too short to start")
        fi
      :: else ->
#if LEASES_EXPIRE && !TIMELY_DELIVERY
        REACHED("a pushed grant is stale");
#endif
        FENCE_ONLY(pushed_grant[i] = 0);
        pushed[i] = NONE
      fi
    }

  /* A renewal waits for any earlier request, because both use the same connection. */
  :: d_step { (phase[i] == STARTING -> !CAN_START(i) : RENEW_LEASES && IS_VALID(i)) && in_flight[i] == NO_MESSAGE ->
      FENCE_ONLY(is_confirming[i] = is_unconfirmed[i]);
      printf("claim %d renews\n", i);
      in_flight[i] = RENEW;
      validity[i] = LEASE - MARGIN
    }
  :: d_step { in_flight[i] == RENEW ->
      renew(i);
      if
      :: HAS_LOCK(i) && was_held -> in_flight[i] = RENEWED
      :: HAS_LOCK(i) && !was_held -> in_flight[i] = NO_MESSAGE; start_release(i); printf("claim %d learns that it lost the lock\n", i)
      :: else -> in_flight[i] = NO_MESSAGE; validity[i] = 0
      fi
    }
  :: d_step { in_flight[i] == RENEWED ->
      in_flight[i] = NO_MESSAGE;
      if
      :: HAS_LOCK(i) ->
        lease[i] = (validity[i] > lease[i] -> validity[i] : lease[i]);
        confirm_token(i);
        try_start(i);
        check_holders();
        REACHED("a renewal")
      :: else
      fi;
      validity[i] = 0
    }

#if WRITES
  /* A process checks its lock and writes, possibly with an arbitrarily long pause in between. */
  :: d_step { IS_VALID(i) -> write(token[i], sequence[i]) }
  :: d_step { IS_VALID(i) && delayed_token == 0 ->
      delayed_token = token[i];
      delayed_sequence = sequence[i];
      printf("claim %d pauses before writing with token %d\n", i, token[i])
    }
#endif
#if HANDOFF
  :: d_step { IS_VALID(i) && HAS_TWO_THIRDS(lease[i]) && HAS_HANDOFF_TOKEN(i) && WITHIN_TOKEN_BOUND ->
      hand_off(i);
      phase[i] = STARTING;
      printf("claim %d hands the lock off within its process, with token %d\n", i, token[i])
    }
#ifdef HANDOFF_SHORT_LEASE
  :: d_step { IS_VALID(i) && HAS_HANDOFF_TOKEN(i) && WITHIN_TOKEN_BOUND -> hand_off(i); start_holding(i) }
#endif
  /* Time can pass between a handoff and the start of the next holder. */
  :: d_step { phase[i] == STARTING && CAN_START(i) -> start_holding(i) }
#ifdef CHECK_ONLY_AT_HANDOFF
  :: d_step { phase[i] == STARTING && lease[i] > 0 && token[i] > first_token[own_grant[i]] -> start_holding(i) }
#endif
#endif

#if FORCED_RELEASES
  :: atomic { forced_releases > 0 && server_lease[i] > EXPIRED -> CHOOSE_PUSHED_LEASE; d_step {
      forced_releases--;
      printf("the lock of claim %d is force-released\n", i);
      remove_holders(1 << i);
      grant_waiters(NO_CLAIM);
      skip /* a d_step cannot end with a loop */
    } }
  :: d_step { forced_releases > 0 && IS_EXCLUSIVE(i) && in_flight[i] == ACQUIRE && phase[i] == WAITING && ticket[i] == 0 && server_lease[i] == NONE ->
      forced_releases--;
      printf("claim %d steals the lock\n", i);
      remove_holders(255);
      grant(i, LEASE);
      FENCE_ONLY(reply_grant[i] = server_grant[i]);
      in_flight[i] = GRANTED
    }
#endif

  /* After a release, a loss or an abort, the claim sends releases until the server acknowledges them. */
  :: d_step { phase[i] == HOLDING ->
      start_release(i);
      printf("claim %d releases the lock\n", i)
    }
  :: d_step { ABORT && (phase[i] == WAITING || phase[i] == STARTING) ->
      start_release(i);
      printf("claim %d aborts\n", i)
    }
  :: atomic { phase[i] == RELEASING && in_flight[i] != ACQUIRE -> CHOOSE_PUSHED_LEASE; d_step {
      release(i);
      pending_releases[i]--;
      printf("the server processes a release of claim %d\n", i);
      if
      :: pending_releases[i] == 0 && !will_retry[i] -> finish(i, DONE)
      :: pending_releases[i] == 0 && will_retry[i] ->
        /* The retry has a new id, and the tombstone rejects a late request with the old one. */
        late_request[i] = late_request[i] && !tombstone[i];
        tombstone[i] = false;
        will_retry[i] = false;
        clear_token(i);
        phase[i] = WAITING;
#if !ABORT && RESTARTS
        REACHED("a lock that was lost before the start is requested again");
#endif
        send_acquire(i)
      :: else
      fi
    } }

  /* The connection breaks, or a reply times out. The request in flight may have been executed, may be executed later, or may be lost. */
  :: d_step { in_flight[i] != NO_MESSAGE && losses > 0 ->
      losses--;
      late_request[i] = late_request[i] || in_flight[i] == ACQUIRE;
      in_doubt[i] = in_doubt[i] || (phase[i] != RELEASING && in_flight[i] != RENEW && in_flight[i] != RENEWED);
#ifndef IGNORE_LATE_FAILURE
      pending_releases[i] = pending_releases[i] + (phase[i] == RELEASING);
#endif
      in_flight[i] = NO_MESSAGE;
      validity[i] = 0;
      printf("claim %d loses its connection\n", i)
    }
  :: atomic { phase[i] == RELEASING && in_flight[i] != ACQUIRE && losses > 0 -> CHOOSE_PUSHED_LEASE; d_step {
      losses--;
      release(i);
      printf("the server processes a release of claim %d, and the reply is lost\n", i)
    } }
  /* Only needed with TIMELY_DELIVERY: otherwise a late notification is equivalent to a lost one. */
  :: d_step { TIMELY_DELIVERY && pushed[i] != NONE && losses > 0 ->
      losses--;
      pushed[i] = NONE;
      printf("the notification to claim %d is lost\n", i)
    }
  :: atomic { late_request[i] -> CHOOSE_PUSHED_LEASE; d_step {
      late_request[i] = false;
      printf("a late request of claim %d arrives\n", i);
      acquire(i)
    } }

  /* A process crashes, and the server may or may not detect it immediately. A paused process simply takes no steps. */
  :: d_step { phase[i] != IDLE && !IS_FINISHED(i) && crashes > 0 ->
      crashes--;
      finish(i, CRASHED);
      printf("claim %d crashes\n", i)
    }
  :: d_step { phase[i] != IDLE && !IS_FINISHED(i) && crashes > 0 ->
      crashes--;
      finish(i, CRASHED_UNDETECTED);
      printf("claim %d crashes, and its connection stays open\n", i)
    }
  :: d_step { REPEAT && i > 0 && phase[i] == DONE ->
      phase[i] = IDLE;
      unfinished++
    }
  :: unfinished == 0 -> break
  od
}

/* Supports at most four claims. */
#define IS_LATE(id) (validity[id] == 1 || phase[id] == STARTING || (phase[id] == WAITING && pushed[id] == EXPIRED + 1))
#define NONE_IS_LATE \
  !(IS_LATE(0) || (CLAIMS > 1 && IS_LATE(1 % CLAIMS)) || (CLAIMS > 2 && IS_LATE(2 % CLAIMS)) || (CLAIMS > 3 && IS_LATE(3 % CLAIMS)))
#define MAY_TICK (LEASES_EXPIRE && (!TIMELY_DELIVERY || NONE_IS_LATE))

#define COUNT_DOWN(time, minimum) time = (time > minimum -> time - 1 : time)

/* Advances all clocks by one tick, except those of the claims before `from`. */
inline tick(from) {
  COUNT_DOWN(next_expiry, EXPIRED);
  for (other : 0 .. CLAIMS - 1) {
    COUNT_DOWN(server_lease[other], EXPIRED);
    if
    :: other >= from ->
      COUNT_DOWN(validity[other], 0);
      COUNT_DOWN(lease[other], 0);
      COUNT_DOWN(pushed[other], EXPIRED)
    :: else
    fi
  }
}

proctype clock() {
#if FENCE
end:
#endif
  do
  :: d_step { MAY_TICK ->
      tick(0);
      printf("tick\n")
    }
#if SLOW_TICKS
  :: d_step { MAY_TICK && slow_ticks > 0 ->
      slow_ticks--;
      tick(1);
      printf("tick, except for claim 0\n")
    }
#endif
#if WRITES
  :: d_step { delayed_token > 0 ->
      write(delayed_token, delayed_sequence);
      delayed_token = 0;
      delayed_sequence = 0;
      printf("the delayed write arrives\n")
    }
#endif
#if FENCE
  :: d_step { clock_rollbacks > 0 && micros > 2 ->
      clock_rollbacks--;
      micros = micros - 2;
      printf("the server's clock is set back\n")
    }
#endif
  :: d_step { restarts > 0 ->
      restarts--;
      restart();
      printf("the server restarts without its data\n")
    }
  :: unfinished == 0 -> break
  od
}

init {
  byte i;
  atomic {
    for (i : 0 .. CLAIMS - 1) { run claim(i) }
    i = 0;
    run clock()
  }
}

/* No claim waits forever, provided that holders release or their leases expire. */
ltl all_claims_finish { <> (unfinished == 0) }
ltl first_claim_finishes { <> (phase[0] == DONE) }
