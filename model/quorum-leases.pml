/*
 * Checks the timing assumptions of quorum.pml: a lease expires on a server only after its claim has stopped relying on it, and a server that lost
 * its data votes only after no claim relies on that data. Time passes in ticks, also while requests and replies are in flight. There are no queues
 * or tokens, and any claim may send a request at any time.
 */

#define SERVERS 3
#define CLAIMS 2
#define MAJORITY 2

#define LEASE 3
/* A claim's safety margin (util/time/lease-timing.ts), which is also how far a server's clock may run ahead during one lease. */
#define DRIFT 1
#ifdef NO_MARGIN
#define TRUSTED_LEASE LEASE
#else
#define TRUSTED_LEASE (LEASE - DRIFT)
#endif

#define LINK(c, s) ((c) * SERVERS + (s))

/* The holder on each server, counted from 1, and its remaining lease by the server's clock. */
byte holder[SERVERS];
byte remaining[SERVERS];
/* Ticks until the server may vote again. */
byte quarantine[SERVERS];

/* For a reply in flight: the ticks for which its grant would be valid if it arrived now. */
byte replyValidity[CLAIMS * SERVERS];
/* The ticks for which the claim relies on the server's grant. */
byte validity[CLAIMS * SERVERS];

bool mutualExclusion = true;
hidden byte i;

#define HOLDS(c) ((validity[LINK(c, 0)] > 0) + (validity[LINK(c, 1)] > 0) + (validity[LINK(c, 2)] > 0) >= MAJORITY)
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define COUNT_DOWN(t) if :: t > 0 -> t-- :: else fi

/* One claim and one server. */
proctype link(byte c, s) {
  byte linkId = LINK(c, s);
  do
  /* An acquire, a renewal or a request to join: each sets a full lease, unless another claim holds the lock. */
  :: d_step {
      quarantine[s] == 0 && (holder[s] == 0 || holder[s] == c + 1) && replyValidity[linkId] == 0 ->
      printf("server %d grants or renews the lock for claim %d\n", s, c);
      holder[s] = c + 1;
      remaining[s] = LEASE;
      replyValidity[linkId] = TRUSTED_LEASE
    }
  /* A lost reply is equivalent to one that arrives too late. */
  :: d_step {
      replyValidity[linkId] > 0 ->
      printf("claim %d receives the reply of server %d\n", c, s);
#ifdef COUNT_FROM_REPLY
      validity[linkId] = TRUSTED_LEASE;
#else
      validity[linkId] = MAX(validity[linkId], replyValidity[linkId]);
#endif
      replyValidity[linkId] = 0;
      mutualExclusion = !(HOLDS(0) && HOLDS(1));
      assert(mutualExclusion)
    }
  :: d_step {
      holder[s] == c + 1 ->
      printf("claim %d releases the lock on server %d\n", c, s);
      validity[linkId] = 0;
      replyValidity[linkId] = 0;
      holder[s] = 0;
      remaining[s] = 0
    }
  od
}

proctype server(byte s) {
  do
  /* The lease expires early, because the server's clock runs ahead. */
  :: d_step {
      holder[s] > 0 && remaining[s] <= DRIFT ->
      printf("the lease of claim %d expires on server %d\n", holder[s] - 1, s);
      holder[s] = 0;
      remaining[s] = 0
    }
  :: d_step {
      holder[s] > 0 ->
      printf("server %d loses its data\n", s);
      holder[s] = 0;
      remaining[s] = 0;
#ifndef NO_QUARANTINE
      quarantine[s] = LEASE
#endif
    }
  :: d_step { quarantine[s] > 0 && quarantine[s] <= DRIFT -> quarantine[s] = 0 }
  od
}

proctype clock() {
  do
  :: d_step {
      printf("tick\n");
      for (i : 0 .. CLAIMS * SERVERS - 1) {
        COUNT_DOWN(validity[i]);
#ifdef COUNT_FROM_REPLY
        if :: replyValidity[i] > 1 -> replyValidity[i]-- :: else fi
#else
        COUNT_DOWN(replyValidity[i])
#endif
      }
      for (i : 0 .. SERVERS - 1) {
        COUNT_DOWN(remaining[i]);
        COUNT_DOWN(quarantine[i]);
        if :: remaining[i] == 0 -> holder[i] = 0 :: else fi
      }
      skip
    }
  od
}

init {
  atomic {
    for (i : 0 .. SERVERS - 1) {
      run link(0, i);
      run link(1, i);
      run server(i)
    }
    run clock()
  }
}
