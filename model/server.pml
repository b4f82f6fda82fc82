/*
 * The server: its state of one name, and one step for each operation of src/store/redis/lua/ (README.md has the table). A script is atomic, so
 * a step is; a batch is several steps with nothing in between, which is one of the orders that the search tries.
 *
 * A time is kept as what is left of it: NONE, OVER, or OVER + t for t more ticks of the clock.
 */
#define NONE 0
#define OVER 1
#define NOBODY CLAIMS

#define IS_EXCLUSIVE(id) ((EXCLUSIVE >> (id)) & 1)
#define PERMITS(id) (1 + ((PAIRS >> (id)) & 1))
#define LIMIT_OF(id) (LIMIT - ((SMALLER >> (id)) & 1))

byte record[CLAIMS];          /* the holder's lease */
bool queued[CLAIMS];
byte place[CLAIMS];           /* the order of tickets, which claims keep when they leave the queue; 0: none was given */
bool marked[CLAIMS];          /* withdrawn before its request came */
byte used;                    /* the summary: permits in use, whether exclusively, and when the first lease may end */
bool exclusively;
byte ends;

/* Scratch, no part of the state: written before it is read in every step. */
hidden byte other, first, last, on_record, let_go, own_granted, was_held;

/* includes/state.lua, fits */
#define FITS(id) (used == 0 || (!IS_EXCLUSIVE(id) && !exclusively && used + PERMITS(id) <= LIMIT_OF(id)))

/* includes/state.lua, remove_expired: looks at nothing while no lease can be over. */
inline sweep() {
  if
  :: ends == OVER ->
    used = 0;
    ends = NONE;
    for (other : 0 .. CLAIMS - 1) {
      if
      :: record[other] == OVER -> record[other] = NONE
      :: record[other] > OVER ->
        used = used + PERMITS(other);
        ends = (ends == NONE || record[other] < ends -> record[other] : ends)
      :: else
      fi
    }
  :: else
  fi;
  on_record = 0;
  for (other : 0 .. CLAIMS - 1) {
    on_record = on_record + (record[other] > OVER -> PERMITS(other) : 0)
  }
  assert(used == on_record) /* no permit leaks */
}

/* includes/state.lua, grant */
inline grant(id, ticks) {
  let_go = phase[id] == ENDED;
  assert(!let_go); /* a claim that was withdrawn or released is never granted */
  record[id] = OVER + ticks;
  ends = (used == 0 || record[id] < ends -> record[id] : ends);
  used = used + PERMITS(id);
  exclusively = IS_EXCLUSIVE(id);
  new_token(id)
}

/* includes/state.lua, extend: never makes a lease shorter. */
inline extend(id) {
  record[id] = (record[id] < OVER + LEASE -> OVER + LEASE : record[id]);
  if
#ifdef RENEW_FOR_ALL
  :: true -> ends = record[id]
#else
  :: used == PERMITS(id) -> ends = record[id]
  :: else
#endif
  fi
}

/* includes/queue.lua, enqueue: a ticket from before keeps its place. */
inline enqueue(id) {
  queued[id] = true;
  if
  :: place[id] == 0 ->
    last = 0;
    for (other : 0 .. CLAIMS - 1) {
      last = (place[other] > last -> place[other] : last)
    }
    place[id] = last + 1
  :: else
  fi
}

/* The ticket of a claim that has ended means nothing any more. */
inline forget_place(id) {
  if
  :: place[id] > 0 ->
    for (other : 0 .. CLAIMS - 1) {
      place[other] = (place[other] > place[id] -> place[other] - 1 : place[other])
    }
    place[id] = 0
  :: else
  fi
}

#ifdef LAST_COME_FIRST_SERVED
#define GOES_BEFORE(id, another) (place[id] > place[another])
#else
#define GOES_BEFORE(id, another) (place[id] < place[another])
#endif

/* includes/queue.lua, grant_waiters: grants to the heads of the queue while they fit. `own` reads the reply; all others are told. */
inline pump(own) {
  own_granted = false;
  do
  :: true ->
    first = NOBODY;
    for (other : 0 .. CLAIMS - 1) {
      if
      :: queued[other] && (first == NOBODY || GOES_BEFORE(other, first)) -> first = other
      :: else
      fi
    }
    if
    :: first == NOBODY -> break
    :: first != NOBODY && phase[first] == GONE -> queued[first] = false /* PUBLISH counts nobody who hears */
    :: first != NOBODY && phase[first] != GONE && !FITS(first) -> break
    :: else ->
      queued[first] = false;
      if
      :: first == own ->
        own_granted = true;
        grant(first, LEASE)
      :: else ->
        grant(first, WINDOW);
        printf("  the server grants the lock to %d, and tells it\n", first);
        if
        :: phase[first] == WAITS -> pushed[first] = record[first] - MARGIN
        :: else /* nobody there wants it any more */
        fi
      fi
    fi
  od
}

#ifdef GRANT_WITHDRAWN
#define IS_MARKED(id) false
#else
#define IS_MARKED(id) marked[id]
#endif

/* ops/acquire.lua */
inline acquire(id) {
  sweep();
  own_granted = false;
  if
#if LOSSES
  :: IS_MARKED(id) -> REACHED("a late request is refused")
#endif
  :: !IS_MARKED(id) && record[id] > OVER ->
    extend(id);
#if ASK_AGAIN
    REACHED("the same request finds its own grant");
#endif
    own_granted = true
  :: else ->
    if
    :: used == 0 -> pump(id) /* the leases have just ended: this call moves the queue on */
    :: else
    fi;
    if
    :: !own_granted ->
      enqueue(id);
      pump(id)
    :: else
    fi
  fi
}

/* ops/renew.lua */
inline renew(id) {
  was_held = record[id] > OVER;
  if
#ifdef RENEW_RECREATES
  :: !was_held ->
    sweep();
    was_held = true;
    grant(id, LEASE)
#endif
  :: was_held ->
    note_token(id);
    extend(id)
#ifdef RENEW_FOR_ANYBODY
  :: !was_held && used > 0 -> was_held = true
#endif
  :: else
  fi
}

/* ops/release.lua. A mark that no late request can meet makes no difference, and is not kept. */
inline release(id) {
#ifdef RELEASE_FOR_ANYBODY
  for (other : 0 .. CLAIMS - 1) { record[other] = NONE }
  used = 0;
  ends = NONE;
#endif
  was_held = record[id] > OVER;
  if
  :: was_held ->
    note_token(id);
    record[id] = NONE;
    used = used - PERMITS(id);
    ends = (used == 0 -> NONE : ends)
  :: !was_held && record[id] == NONE ->
    if
    :: queued[id] -> queued[id] = false
    :: else -> marked[id] = stray[id]
    fi
  :: else
  fi;
  sweep();
#ifndef FORGET_PUMP
  pump(NOBODY)
#endif
}

/* A restart without data. Its clock goes on. */
inline restart() {
  for (other : 0 .. CLAIMS - 1) {
    record[other] = NONE;
    queued[other] = false;
    marked[other] = false
  }
  used = 0;
  exclusively = false;
  ends = NONE;
#if FENCE
  last_token = 0
#endif
}
