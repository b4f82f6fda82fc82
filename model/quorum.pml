/*
 * A lock on three independent servers: which servers may vote, which votes count, and which token is used. quorum.md maps the steps to the code.
 *
 * The model has no clocks, only their ordering guarantees: a lease expires on a server only after its claim has stopped relying on it, and a server
 * that lost its data votes again only after no claim relies on that data. quorum-leases.pml shows that the clocks ensure both.
 */

#define SERVERS 3
#define MAJORITY 2

/* --- parameters: see quorum.runs.mjs --- */

#ifndef CLAIMS
#define CLAIMS 2
#endif
/* The last DEAD servers never respond. */
#ifndef DEAD
#define DEAD 0
#endif
/* On the first LOSSY_SERVERS servers, a request may time out, and arrive later or never. LOSSES limits how often in total; 0: no limit. */
#ifndef LOSSY_SERVERS
#define LOSSY_SERVERS 0
#endif
#ifndef LOSSES
#define LOSSES 0
#endif
/* How many servers at a time may have lost their data without being quarantined yet. */
#ifndef DATA_LOSSES
#define DATA_LOSSES 0
#endif
/* The last NEW_SERVERS servers are new: no claim has reached them yet. */
#ifndef NEW_SERVERS
#define NEW_SERVERS 0
#endif
/* Claim 0 has a longer lease than usual, which must be announced to the servers. */
#ifndef LONG_LEASE
#define LONG_LEASE 0
#endif
/* 0: claims poll and renew in time, so no lease expires; 1: any lease may expire; 2: only the leases of holders may expire. */
#ifndef LEASES_EXPIRE
#define LEASES_EXPIRE 1
#endif
/* 1: a claim yields grants only after all servers have replied; 0: it may yield at any time. */
#ifndef AWAIT_ALL_REPLIES
#define AWAIT_ALL_REPLIES 0
#endif
/* ABORT: claims can be aborted. CRASH: their processes can crash. */
#ifndef ABORT
#define ABORT 0
#endif
#ifndef CRASH
#define CRASH 0
#endif
/* 0: tokens are not modeled. Otherwise, grants with this token or a larger one are not yielded, which keeps the state space finite. */
#ifndef MAX_TOKEN
#define MAX_TOKEN 0
#endif

#ifdef HALF_IS_ENOUGH
#define REQUIRED_VOTES (SERVERS / 2)
#else
#define REQUIRED_VOTES MAJORITY
#endif

#define LINKS (CLAIMS * SERVERS)
#define LINK(c, s) ((c) * SERVERS + (s))

/* --- the servers --- */

/* The holder on each server, counted from 1; 0: none. */
byte holder[SERVERS];
/* The servers' queues. They are ordered by ticket, so the claim with the smaller number is first on every server. */
bit queued[LINKS];
/* A late request of this claim is rejected. */
bit tombstone[LINKS];
byte lastToken[SERVERS];

#define VOTING 0
#define BLANK 1
#define QUARANTINED 2
/* Quarantined only for the duration of a usual lease. */
#define QUARANTINED_SHORT 3
/* Never had a voter record. Clients cannot distinguish this from BLANK. */
#define NEW 4
byte voterState[SERVERS];
/* The numbers of BLANK and NEW servers. */
byte blanks;
byte newServers;
#define HAS_NO_RECORD(s) (voterState[s] == BLANK || voterState[s] == NEW)
#ifdef MAJORITY_IS_ALL
#define ALL_ARE_NEW (blanks + newServers >= MAJORITY)
#else
#define ALL_ARE_NEW (blanks + newServers == SERVERS)
#endif
/* The server was notified of leases that are longer than usual. */
bit knowsLongLease[SERVERS];

/* --- the claims --- */

#define WAITING 0
#define HOLDING 1
#define RELEASING 2
#define DONE 3
#define CRASHED 4
byte phase[CLAIMS];
bool announced;
/* The claim relies on the server's grant, and knows its token. */
bit trusts[LINKS];
byte token[LINKS];
/* YIELDED: the claim is yielding the server's current grant. YIELD_IN_DOUBT: it has sent the yield, but received no reply. */
#define YIELDED 1
#define YIELD_IN_DOUBT 2
byte yielded[LINKS];

/* A timed-out request that may still arrive. LATE_YIELD: the request yields the server's current grant. */
#define LATE_ACQUIRE 1
#define LATE_YIELD 2
byte lateRequest[LINKS];
byte losses;

/* --- a resource that rejects tokens smaller than one it has seen --- */

byte fence;
byte usedToken[CLAIMS];
/* Bit mask of the claims that acquired the lock after this one. */
byte successors[CLAIMS];
byte lastWriter;

/* --- properties --- */

byte lastUsedToken;
bool mutualExclusion = true;
bool tokensIncrease = true;
bool noStaleWrite = true;
bool noLeftovers = true;
bool noDeadlock = true;

hidden byte i, d, n, arrived;

#define VOTES_FOR(c) (trusts[LINK(c, 0)] + trusts[LINK(c, 1)] + trusts[LINK(c, 2)])
#define WON(c) (VOTES_FOR(c) >= REQUIRED_VOTES)
#define RELIES_ON(c, s) (phase[c] <= HOLDING && trusts[LINK(c, s)])
#define RESPONDS(s) (s < SERVERS - DEAD && voterState[s] == VOTING)

/* The largest token of the smallest majority (store/redis/quorum/vote-tally.ts): the median of three, where a missing vote counts as infinite. */
#define TOKEN(c, s) (trusts[LINK(c, s)] -> token[LINK(c, s)] : 255)
#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define SECOND(x, y, z) MAX(MIN(x, y), MIN(MAX(x, y), z))
#define QUORUM_TOKEN(c) SECOND(TOKEN(c, 0), TOKEN(c, 1), TOKEN(c, 2))
#define CONFIRMS(c, s) (trusts[LINK(c, s)] && token[LINK(c, s)] >= QUORUM_TOKEN(c))
#ifdef USE_UNCONFIRMED_TOKEN
#define IS_CONFIRMED(c) true
#else
#define IS_CONFIRMED(c) (MAX_TOKEN == 0 || CONFIRMS(c, 0) + CONFIRMS(c, 1) + CONFIRMS(c, 2) >= MAJORITY)
#endif
/* The clock of claim 1 is far ahead. */
#define PROPOSED(c) ((c) == 1 -> 3 : 1)

/* lua/includes/state.lua, grant */
inline grant(c, s) {
  printf("  server %d grants the lock to claim %d\n", s, c);
  holder[s] = (c) + 1;
  queued[LINK(c, s)] = 0;
  yielded[LINK(c, s)] = 0;
#ifndef YIELD_ANY_GRANT
  if :: lateRequest[LINK(c, s)] == LATE_YIELD -> lateRequest[LINK(c, s)] = LATE_ACQUIRE :: else fi;
#endif
  if :: MAX_TOKEN > 0 -> lastToken[s] = MAX(lastToken[s] + 1, PROPOSED(c)) :: else fi
}

inline free(s) {
  if
  :: holder[s] > 0 ->
    yielded[LINK(holder[s] - 1, s)] = 0;
#ifndef YIELD_ANY_GRANT
    if :: lateRequest[LINK(holder[s] - 1, s)] == LATE_YIELD -> lateRequest[LINK(holder[s] - 1, s)] = LATE_ACQUIRE :: else fi;
#endif
    holder[s] = 0
  :: else
  fi
}

/* lua/includes/queue.lua, grant_waiters: grants to the head of the queue, skipping crashed claims. */
#ifdef PER_SERVER_ORDER
#define NTH(n, s) ((s) == 1 -> CLAIMS - 1 - (n) : (n))
#else
#define NTH(n, s) (n)
#endif
inline grantWaiters(s) {
  for (i : 0 .. CLAIMS - 1) {
    d = NTH(i, s);
    if
    :: holder[s] == 0 && queued[LINK(d, s)] -> if :: phase[d] == CRASHED -> queued[LINK(d, s)] = 0 :: else -> grant(d, s) fi
    :: else
    fi
  }
}

/* lua/ops/acquire.lua. With `withYield`, the claim's current grant is yielded first. */
inline acquire(c, s, withYield) {
  if
  :: tombstone[LINK(c, s)]
  :: else ->
    if :: holder[s] == (c) + 1 && (withYield) -> free(s) :: else fi;
    if :: holder[s] != (c) + 1 -> queued[LINK(c, s)] = 1 :: else fi;
    grantWaiters(s)
  fi
}

/* The claim processes a server's reply (store/redis/quorum/vote-tally.ts). */
inline recordReply(c, s) {
  trusts[LINK(c, s)] = holder[s] == (c) + 1 && !yielded[LINK(c, s)];
  if :: trusts[LINK(c, s)] -> token[LINK(c, s)] = lastToken[s] :: else fi
}

inline clearVote(c, s) {
  trusts[LINK(c, s)] = 0;
  token[LINK(c, s)] = 0
}

/* Every request repeats a yield until it is acknowledged, because a request without a reply may arrive at any time, or never. */
#ifdef YIELD_ONCE
#define IS_YIELDING(c, s) (yielded[LINK(c, s)] == YIELDED)
#else
#define IS_YIELDING(c, s) (yielded[LINK(c, s)] > 0)
#endif
/* The claim has a grant or a queue slot on the server, or the server is dead. */
#define HAS_REPLIED(c, s) (s >= SERVERS - DEAD || trusts[LINK(c, s)] || queued[LINK(c, s)])

/* One claim and one server. */
proctype link(byte c, s) {
  byte linkId = LINK(c, s);
  do
  /* The claim sends a request, and repeats it whenever that would change the state. */
  :: d_step {
      phase[c] == WAITING && !trusts[linkId] && RESPONDS(s) && (announced || LONG_LEASE == 0 || c > 0) &&
        (!queued[linkId] && holder[s] != c + 1 || holder[s] == 0 || holder[s] == c + 1 && (!yielded[linkId] || IS_YIELDING(c, s))) ->
      printf("claim %d requests the lock from server %d\n", c, s);
      acquire(c, s, IS_YIELDING(c, s));
      recordReply(c, s)
    }
  /* The request times out. */
  :: d_step {
      phase[c] == WAITING && !trusts[linkId] && s < LOSSY_SERVERS && lateRequest[linkId] == 0 && (LOSSES == 0 || losses < LOSSES) ->
      printf("a request of claim %d to server %d times out\n", c, s);
      lateRequest[linkId] = (IS_YIELDING(c, s) -> LATE_YIELD : LATE_ACQUIRE);
      if :: yielded[linkId] == YIELDED -> yielded[linkId] = YIELD_IN_DOUBT :: else fi;
      if :: LOSSES > 0 -> losses++ :: else fi
    }
  :: d_step {
      lateRequest[linkId] > 0 && RESPONDS(s) ->
      printf("a late request of claim %d arrives at server %d\n", c, s);
      arrived = lateRequest[linkId];
      lateRequest[linkId] = 0;
      acquire(c, s, arrived == LATE_YIELD);
      noLeftovers = phase[c] != DONE || holder[s] != c + 1 && !queued[linkId];
      assert(noLeftovers)
    }
  :: d_step {
      lateRequest[linkId] > 0 ->
      printf("a request of claim %d to server %d is lost\n", c, s);
      lateRequest[linkId] = 0
    }
#ifndef KEEP_MINORITY
  /* The claim has too few votes. */
  :: d_step {
      phase[c] == WAITING && trusts[linkId] && !WON(c) &&
        (AWAIT_ALL_REPLIES == 0 || HAS_REPLIED(c, 0) && HAS_REPLIED(c, 1) && HAS_REPLIED(c, 2)) && (MAX_TOKEN == 0 || token[linkId] < MAX_TOKEN) ->
      printf("claim %d yields the grant of server %d\n", c, s);
      clearVote(c, s);
      yielded[linkId] = (holder[s] == c + 1 -> YIELDED : 0)
    }
#endif
  /* A majority has granted the lock, but too few servers know the token. */
  :: d_step {
      MAX_TOKEN > 0 && phase[c] == WAITING && WON(c) && trusts[linkId] && RESPONDS(s) && token[linkId] < QUORUM_TOKEN(c) ->
      printf("claim %d sends its token to server %d\n", c, s);
      if
      :: holder[s] == c + 1 ->
        lastToken[s] = MAX(lastToken[s], QUORUM_TOKEN(c));
        token[linkId] = lastToken[s]
      :: else -> clearVote(c, s)
      fi
    }
  /* A server that lacks a lock held on a majority is asked to join. It joins unless another claim holds the lock there. */
  :: d_step {
      phase[c] == HOLDING && WON(c) && !trusts[linkId] && RESPONDS(s) && (holder[s] == 0 || holder[s] == c + 1) &&
        (MAX_TOKEN == 0 || lastToken[s] < MAX_TOKEN) ->
      printf("server %d is asked to join claim %d\n", s, c);
      if :: IS_YIELDING(c, s) -> free(s); grantWaiters(s) :: else fi;
      acquire(c, s, 0);
      /* A renewal's reply only says whether the claim holds the lock. */
      yielded[linkId] = 0;
      recordReply(c, s);
      queued[linkId] = 0
    }
  :: d_step {
      (LEASES_EXPIRE == 1 || LEASES_EXPIRE == 2 && phase[c] == HOLDING) && RELIES_ON(c, s) ->
      printf("claim %d stops relying on server %d\n", c, s);
      clearVote(c, s)
    }
  :: d_step {
      phase[c] == RELEASING && RESPONDS(s) && (holder[s] == c + 1 || queued[linkId] || lateRequest[linkId] > 0 && !tombstone[linkId]) ->
      printf("claim %d releases the lock on server %d\n", c, s);
      queued[linkId] = 0;
      if :: holder[s] == c + 1 -> free(s); grantWaiters(s) :: else fi;
#ifndef NO_TOMBSTONE
      tombstone[linkId] = lateRequest[linkId] > 0;
#endif
      clearVote(c, s)
    }
  od
}

#ifdef NO_TOMBSTONE
#define HAS_STATE_ON(c, s) (RESPONDS(s) && (holder[s] == c + 1 || queued[LINK(c, s)]))
#else
#define HAS_STATE_ON(c, s) (RESPONDS(s) && (holder[s] == c + 1 || queued[LINK(c, s)] || lateRequest[LINK(c, s)] > 0 && !tombstone[LINK(c, s)]))
#endif

inline clearVotes(c) {
  clearVote(c, 0);
  clearVote(c, 1);
  clearVote(c, 2)
}

proctype claim(byte c) {
  do
  :: d_step {
      phase[c] == WAITING && WON(c) && IS_CONFIRMED(c) ->
      printf("claim %d acquires the lock\n", c);
      phase[c] = HOLDING;
      for (d : 0 .. CLAIMS - 1) { mutualExclusion = mutualExclusion && (d == c || phase[d] != HOLDING || !WON(d)) }
      assert(mutualExclusion);
      if
      :: MAX_TOKEN > 0 ->
        usedToken[c] = QUORUM_TOKEN(c);
        tokensIncrease = usedToken[c] > lastUsedToken;
        assert(tokensIncrease);
        lastUsedToken = usedToken[c];
        for (d : 0 .. CLAIMS - 1) { if :: usedToken[d] > 0 && d != c -> successors[d] = successors[d] | (1 << c) :: else fi }
      :: else
      fi;
      skip
    }
  /* Also enabled after the release, to model a process that paused just before its write. */
  :: d_step {
#ifdef NO_FENCE
      usedToken[c] > 0 && lastWriter != c + 1 ->
#else
      usedToken[c] > 0 && lastWriter != c + 1 && usedToken[c] >= fence ->
#endif
      printf("claim %d writes\n", c);
      noStaleWrite = lastWriter == 0 || (successors[c] & (1 << (lastWriter - 1))) == 0;
      assert(noStaleWrite);
      fence = usedToken[c];
      lastWriter = c + 1
    }
  :: d_step {
      phase[c] == HOLDING || ABORT && phase[c] == WAITING ->
      printf("claim %d starts to release\n", c);
      phase[c] = RELEASING
    }
  :: d_step {
      phase[c] == RELEASING && !HAS_STATE_ON(c, 0) && !HAS_STATE_ON(c, 1) && !HAS_STATE_ON(c, 2) ->
      clearVotes(c);
      phase[c] = DONE
    }
  :: d_step {
      CRASH && phase[c] < RELEASING ->
      printf("claim %d crashes\n", c);
      clearVotes(c);
      phase[c] = CRASHED
    }
  /* A long lease is announced to a majority before it is requested. */
  :: LONG_LEASE && c == 0 && !announced ->
    atomic {
      if
      :: knowsLongLease[0] = 1; knowsLongLease[1] = 1
      :: knowsLongLease[0] = 1; knowsLongLease[2] = 1
      :: knowsLongLease[1] = 1; knowsLongLease[2] = 1
      fi;
      announced = true
    }
  od
}

#define NEXT(s) ((s + 1) % SERVERS)
#define LAST(s) ((s + 2) % SERVERS)

inline quarantine(s, isLong) {
  if :: voterState[s] == NEW -> newServers-- :: else -> blanks-- fi;
  /* The server may have received the announcement before its quarantine started. */
  knowsLongLease[s] = knowsLongLease[s] || isLong;
  voterState[s] = (LONG_LEASE && !knowsLongLease[s] -> QUARANTINED_SHORT : QUARANTINED)
}

#define IS_RELIED_ON(s) (RELIES_ON(0, s) || RELIES_ON(1, s) || CLAIMS > 2 && RELIES_ON(CLAIMS - 1, s))

/* A server that a review finds free of the long lease (store/redis/quorum/quarantine-reviewer.ts). */
#ifdef REVIEW_ANY_PEER
#define LACKS_LONG_LEASE(s) (holder[s] != 1)
#else
#define LACKS_LONG_LEASE(s) (voterState[s] == VOTING && holder[s] != 1)
#endif
#ifdef REVIEW_ONE_PEER
#define PEERS_LACK_LONG_LEASE(s) (LACKS_LONG_LEASE(NEXT(s)) || LACKS_LONG_LEASE(LAST(s)))
#else
#define PEERS_LACK_LONG_LEASE(s) (LACKS_LONG_LEASE(NEXT(s)) && LACKS_LONG_LEASE(LAST(s)))
#endif
/* By the first review, usual leases have ended, and a claim that is still waiting no longer counts the lost vote. */
#ifdef REVIEW_AT_ONCE
#define IS_REVIEW_DUE(s) (!RELIES_ON(1, s))
#else
#define IS_REVIEW_DUE(s) (!RELIES_ON(1, s) && !(phase[0] == WAITING && trusts[LINK(0, s)]))
#endif
#define PASSES_REVIEW(s) (LONG_LEASE && voterState[s] == QUARANTINED && IS_REVIEW_DUE(s) && PEERS_LACK_LONG_LEASE(s))

proctype server(byte s) {
  do
  :: d_step {
      holder[s] > 0 && !RELIES_ON(holder[s] - 1, s) && (LEASES_EXPIRE == 1 || LEASES_EXPIRE == 2 && phase[holder[s] - 1] == HOLDING || phase[holder[s] - 1] >= DONE) ->
      printf("the lease of claim %d expires on server %d\n", holder[s] - 1, s);
      free(s)
    }
  :: d_step {
      blanks < DATA_LOSSES && !HAS_NO_RECORD(s) ->
      printf("server %d loses its data\n", s);
      free(s);
      for (d : 0 .. CLAIMS - 1) {
        queued[LINK(d, s)] = 0;
        tombstone[LINK(d, s)] = 0
      }
      lastToken[s] = 0;
      knowsLongLease[s] = 0;
      voterState[s] = BLANK;
      blanks++
    }
#ifdef NO_QUARANTINE
  :: voterState[s] == BLANK -> atomic { voterState[s] = VOTING; blanks-- }
#else
  /* If no server has a record, no lock depends on their votes. A majority is not enough: it may combine servers that lost data with new ones. */
  :: d_step {
      HAS_NO_RECORD(s) && ALL_ARE_NEW ->
      printf("all servers without a record start to vote\n");
      for (i : 0 .. SERVERS - 1) { if :: HAS_NO_RECORD(i) -> voterState[i] = VOTING :: else fi }
      blanks = 0;
      newServers = 0
    }
#ifdef QUERY_ONE_PEER
  :: HAS_NO_RECORD(s) && !ALL_ARE_NEW -> atomic { if :: true -> quarantine(s, knowsLongLease[NEXT(s)]) :: true -> quarantine(s, knowsLongLease[LAST(s)]) fi }
#else
  :: d_step { HAS_NO_RECORD(s) && !ALL_ARE_NEW -> quarantine(s, knowsLongLease[NEXT(s)] || knowsLongLease[LAST(s)]) }
#endif
  :: d_step {
      voterState[s] == QUARANTINED && !IS_RELIED_ON(s) || voterState[s] == QUARANTINED_SHORT && !RELIES_ON(1, s) || PASSES_REVIEW(s) ->
      printf("server %d votes again\n", s);
      /* By now, no request from before the quarantine is in flight. */
      for (d : 0 .. CLAIMS - 1) { lateRequest[LINK(d, s)] = 0 }
#ifndef CLOCK_SKEW
      /* Any token that a claim proposes now exceeds all earlier tokens. */
      lastToken[s] = lastUsedToken;
#endif
      voterState[s] = VOTING
    }
#endif
  od
}

init {
  atomic {
    for (i : 0 .. NEW_SERVERS - 1) { voterState[SERVERS - 1 - i] = NEW }
    newServers = NEW_SERVERS;
    for (i : 0 .. CLAIMS - 1) {
      for (n : 0 .. SERVERS - 1 - DEAD) { run link(i, n) }
      run claim(i)
    }
    for (n : 0 .. SERVERS - 1 - DEAD) { run server(n) }
  }
  do
  /* No other step is enabled. */
  :: timeout ->
    d_step {
      for (i : 0 .. CLAIMS - 1) { noDeadlock = noDeadlock && phase[i] >= DONE }
      for (n : 0 .. LINKS - 1) {
        noLeftovers = noLeftovers && holder[n % SERVERS] == 0 && (!queued[n] || phase[n / SERVERS] == CRASHED)
      }
      noDeadlock = noDeadlock || MAX_TOKEN > 0;
      noLeftovers = noLeftovers || MAX_TOKEN > 0;
      assert(noDeadlock);
      assert(noLeftovers)
    }
  od
}

ltl splitVotesResolve { <> (phase[0] >= DONE && phase[1] >= DONE) }
