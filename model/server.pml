/*
 * The server: the state of one lock, and one step for each operation in src/store/redis/lua/ (see the table in README.md). Scripts are atomic, so
 * steps are too. A batch is several consecutive steps, which is one of the interleavings that the search explores.
 *
 * Times are stored as the time remaining: NONE, EXPIRED, or EXPIRED + t for t more ticks.
 */
#define NONE 0
#define EXPIRED 1
#define NO_CLAIM CLAIMS

byte server_lease[CLAIMS];          /* the holder's lease */
bool queued[CLAIMS];
byte ticket[CLAIMS];           /* queue order, which a claim keeps when it leaves the queue; 0: no ticket */
bool tombstone[CLAIMS];          /* canceled before its request arrived */
byte used_permits;                    /* the summary: permits in use, exclusive mode, and the earliest lease expiry */
bool held_exclusively;
byte next_expiry;

/* Scratch variables, not part of the state: every step writes them before reading them. */
hidden byte other, first, last, leased_permits, was_released, caller_granted, was_held, pushed_lease;

/* includes/queue.lua, push_grant: a connected waiter with a recent request gets the full lease. The model allows either lease at any time. */
#define CHOOSE_PUSHED_LEASE if :: pushed_lease = WINDOW :: pushed_lease = LEASE fi

/* includes/state.lua, fits */
#define FITS(id) (used_permits == 0 || (!IS_EXCLUSIVE(id) && !held_exclusively && used_permits + PERMITS(id) <= LIMIT_OF(id)))

/* includes/state.lua, remove_expired: scans the holders only if a lease may have expired. */
inline remove_expired() {
  if
  :: next_expiry == EXPIRED ->
    used_permits = 0;
    next_expiry = NONE;
    for (other : 0 .. CLAIMS - 1) {
      if
      :: server_lease[other] == EXPIRED -> server_lease[other] = NONE; revoke(other)
      :: server_lease[other] > EXPIRED ->
        used_permits = used_permits + PERMITS(other);
        next_expiry = (next_expiry == NONE || server_lease[other] < next_expiry -> server_lease[other] : next_expiry)
      :: else
      fi
    }
  :: else
  fi;
  leased_permits = 0;
  for (other : 0 .. CLAIMS - 1) {
    leased_permits = leased_permits + (server_lease[other] > EXPIRED -> PERMITS(other) : 0)
  }
  assert(used_permits == leased_permits) /* no permit leaks */
}

/* includes/state.lua, grant */
inline grant(id, ticks) {
  was_released = phase[id] == DONE;
  assert(!was_released); /* a canceled or released claim is never granted */
  server_lease[id] = EXPIRED + ticks;
  next_expiry = (used_permits == 0 || server_lease[id] < next_expiry -> server_lease[id] : next_expiry);
  used_permits = used_permits + PERMITS(id);
  held_exclusively = IS_EXCLUSIVE(id);
  new_token(id)
}

/* includes/state.lua, extend: never shortens a lease. */
inline extend(id) {
  server_lease[id] = (server_lease[id] < EXPIRED + LEASE -> EXPIRED + LEASE : server_lease[id]);
  if
#ifdef RENEW_FOR_ALL
  :: true -> next_expiry = server_lease[id]
#else
  :: used_permits == PERMITS(id) -> next_expiry = server_lease[id]
  :: else
#endif
  fi
}

/* includes/queue.lua, enqueue: a claim that already has a ticket keeps its position. */
inline enqueue(id) {
  queued[id] = true;
  if
  :: ticket[id] == 0 ->
    last = 0;
    for (other : 0 .. CLAIMS - 1) {
      last = (ticket[other] > last -> ticket[other] : last)
    }
    ticket[id] = last + 1
  :: else
  fi
}

/* Discards the ticket of a claim that no longer waits. */
inline clear_ticket(id) {
  if
  :: ticket[id] > 0 ->
    for (other : 0 .. CLAIMS - 1) {
      ticket[other] = (ticket[other] > ticket[id] -> ticket[other] - 1 : ticket[other])
    }
    ticket[id] = 0
  :: else
  fi
}

#ifdef LIFO_QUEUE
#define PRECEDES(id, another) (ticket[id] > ticket[another])
#else
#define PRECEDES(id, another) (ticket[id] < ticket[another])
#endif

/* includes/queue.lua, grant_waiters: grants to the head of the queue while permits are free. `caller` gets a reply; other claims are notified. */
inline grant_waiters(caller) {
  caller_granted = false;
  do
  :: true ->
    first = NO_CLAIM;
    for (other : 0 .. CLAIMS - 1) {
      if
      :: queued[other] && (first == NO_CLAIM || PRECEDES(other, first)) -> first = other
      :: else
      fi
    }
    if
    :: first == NO_CLAIM -> break
    :: first != NO_CLAIM && phase[first] == CRASHED -> queued[first] = false /* PUBLISH reports no subscriber */
    :: first != NO_CLAIM && phase[first] != CRASHED && !FITS(first) -> break
    :: else ->
      queued[first] = false;
      if
      :: first == caller ->
        caller_granted = true;
        grant(first, LEASE)
      :: else ->
        grant(first, pushed_lease);
        printf("  the server grants the lock to claim %d, and notifies it\n", first);
        if
        :: phase[first] == WAITING ->
          pushed[first] = server_lease[first] - MARGIN;
          FENCE_ONLY(pushed_grant[first] = server_grant[first])
        :: else /* the claim is no longer waiting */
        fi
      fi
    fi
  od
}

#ifdef IGNORE_TOMBSTONES
#define HAS_TOMBSTONE(id) false
#else
#define HAS_TOMBSTONE(id) tombstone[id]
#endif

/* ops/acquire.lua */
inline acquire(id) {
  remove_expired();
  caller_granted = false;
  if
#if LOSSES
  :: HAS_TOMBSTONE(id) -> REACHED("a late request is rejected")
#endif
  :: !HAS_TOMBSTONE(id) && server_lease[id] > EXPIRED ->
    extend(id);
#if POLL
    REACHED("a repeated request finds its own grant");
#endif
    caller_granted = true
  :: else ->
    if
    :: used_permits == 0 -> grant_waiters(id) /* the leases have just expired, so this call advances the queue */
    :: else
    fi;
    if
    :: !caller_granted ->
      enqueue(id);
      grant_waiters(id)
    :: else
    fi
  fi
}

/* ops/renew.lua */
inline renew(id) {
  was_held = server_lease[id] > EXPIRED;
#if FENCE
  /* The id may have been granted again. See "Assumptions about tokens" in README.md. */
#ifdef RENEW_LATER_GRANT
  replaced_token[id] = (was_held && server_grant[id] != own_grant[id] -> max_used_token : 0);
#else
  was_held = was_held && server_grant[id] == own_grant[id];
#endif
#endif
  if
#ifdef RENEW_RECREATES
  :: !was_held ->
    remove_expired();
    was_held = true;
    grant(id, LEASE)
#endif
  :: was_held -> extend(id)
#ifdef RENEW_WITHOUT_OWNER_CHECK
  :: !was_held && used_permits > 0 -> was_held = true
#endif
  :: else
  fi
}

/* ops/release.lua. A tombstone is kept only if a late request exists, because it has no other effect. */
inline release(id) {
#ifdef RELEASE_WITHOUT_OWNER_CHECK
  for (other : 0 .. CLAIMS - 1) { server_lease[other] = NONE }
  used_permits = 0;
  next_expiry = NONE;
#endif
  was_held = server_lease[id] > EXPIRED;
  if
  :: was_held ->
    record_token(id);
    server_lease[id] = NONE;
    used_permits = used_permits - PERMITS(id);
    next_expiry = (used_permits == 0 -> NONE : next_expiry)
  :: !was_held && server_lease[id] == NONE ->
    if
    :: queued[id] -> queued[id] = false
    :: else -> tombstone[id] = late_request[id]
    fi
  :: else
  fi;
  remove_expired();
#ifndef NO_GRANT_ON_RELEASE
  grant_waiters(NO_CLAIM)
#endif
}

/* ops/force-release.lua, remove_holders: `ids` is a bit mask. The holders are not notified, because that message can be lost. */
inline remove_holders(ids) {
  for (other : 0 .. CLAIMS - 1) {
    server_lease[other] = (server_lease[other] != NONE && ((ids) >> other) & 1 -> EXPIRED : server_lease[other])
  }
  next_expiry = EXPIRED;
  remove_expired()
}

/* A restart with data loss. By assumption, the server's clock is then more than HANDOFF_TOKENS past the token of the last grant. */
inline restart() {
  for (other : 0 .. CLAIMS - 1) {
    server_lease[other] = NONE;
    revoke(other);
    queued[other] = false;
    tombstone[other] = false
  }
  used_permits = 0;
  held_exclusively = false;
  next_expiry = NONE;
#if FENCE
  micros = MAX(micros, min_restart_micros);
  last_token = 0
#endif
}
