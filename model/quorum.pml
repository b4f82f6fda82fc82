/*
 * A lock on three independent servers: who may vote, whose votes count, and which token is used. quorum.md says what each step stands for.
 *
 * How long anything takes is not here, but who may act after whom: a lease ends at a server when its claim counts on it no more, and a server that
 * forgot votes again when nobody counts on what it has forgotten. That the clocks see to both is shown by quorum-leases.pml.
 */

#define SERVERS 3
#define MAJORITY 2

/* --- what a run can change: see quorum.runs.mjs --- */

#ifndef CLAIMS
#define CLAIMS 2
#endif
/* The last so many servers never answer. */
#ifndef DEAD
#define DEAD 0
#endif
/* At the first so many servers a request may go unanswered, and arrive at any time or never; LOSSES: how often in all, 0 for always. */
#ifndef STRAYS
#define STRAYS 0
#endif
#ifndef LOSSES
#define LOSSES 0
#endif
/* So many servers at a time may have lost their memory and not be seen to yet. */
#ifndef FORGET
#define FORGET 0
#endif
/* The last so many servers are new: no claim has reached them yet. */
#ifndef UNMET
#define UNMET 0
#endif
/* The lease of claim 0 is longer than usual, which servers have to be told. */
#ifndef LONG_LEASE
#define LONG_LEASE 0
#endif
/* 0: claims ask in time, so that no lease of theirs ends; 1: they may not; 2: those that wait do. */
#ifndef LEASES_END
#define LEASES_END 1
#endif
/* 1: a claim gives nothing back before all servers have answered it; 0: it may at any time. */
#ifndef PATIENT
#define PATIENT 0
#endif
/* Claims can be given up; their processes can die. */
#ifndef ABORT
#define ABORT 0
#endif
#ifndef DIE
#define DIE 0
#endif
/* 0: tokens have no numbers. Else nothing beyond this one is given back, to keep the search finite. */
#ifndef LARGEST_TOKEN
#define LARGEST_TOKEN 0
#endif

#ifdef HALF_IS_ENOUGH
#define ENOUGH (SERVERS / 2)
#else
#define ENOUGH MAJORITY
#endif

#define LINKS (CLAIMS * SERVERS)
#define LINK(c, s) ((c) * SERVERS + (s))

/* --- the servers --- */

/* The claim that has the lock there, counted from 1; 0: nobody. */
byte holder[SERVERS];
/* Places in its queue. By ticket, the claim with the smaller number is first everywhere. */
bit queued[LINKS];
/* The claim is refused should a request of it come late. */
bit withdrawn[LINKS];
byte lastToken[SERVERS];

#define VOTES 0
#define BLANK 1
#define SITS_OUT 2
/* For as long as the usual leases last. */
#define SITS_OUT_SHORT 3
/* It has none and has lost none, which nobody can see. */
#define NEW 4
byte memory[SERVERS];
/* How many are BLANK, and how many NEW. */
byte blanks;
byte unmet;
#define HAS_NONE(s) (memory[s] == BLANK || memory[s] == NEW)
#ifdef MAJORITY_IS_ALL
#define ALL_ARE_NEW (blanks + unmet >= MAJORITY)
#else
#define ALL_ARE_NEW (blanks + unmet == SERVERS)
#endif
/* It was told of leases that are longer than usual. */
bit knowsLong[SERVERS];

/* --- the claims --- */

#define WAITS 0
#define HOLDS 1
#define ENDS 2
#define GONE 3
#define DIED 4
byte phase[CLAIMS];
bool announced;
/* The claim counts on the server's grant, whose token it knows. */
bit counts[LINKS];
byte token[LINKS];
/* It gives back the grant that the server has; UNHEARD: it has tried, and does not know whether the server knows. */
#define GIVEN_BACK 1
#define UNHEARD 2
byte yielded[LINKS];

/* A request that the claim has given up; TAKES_BACK: it gives back the grant that the server has now. */
#define ARRIVES 1
#define TAKES_BACK 2
byte stray[LINKS];
byte losses;

/* --- a resource that refuses smaller tokens than it has seen --- */

byte fence;
byte used[CLAIMS];
/* Which claims came in after this one. */
byte later[CLAIMS];
byte wrote;

/* --- what is to hold --- */

byte lastUsed;
bool oneHolder = true;
bool tokensGrow = true;
bool noStaleWrite = true;
bool nothingLeft = true;
bool everyoneCame = true;

hidden byte i, d, n, arrived;

#define VOTES_FOR(c) (counts[LINK(c, 0)] + counts[LINK(c, 1)] + counts[LINK(c, 2)])
#define WON(c) (VOTES_FOR(c) >= ENOUGH)
#define STANDS(c, s) (phase[c] <= HOLDS && counts[LINK(c, s)])
#define ANSWERS(s) (s < SERVERS - DEAD && memory[s] == VOTES)

/* The largest token of the smallest majority (ballot.ts, grantOf): the second of three, where one that counts for nothing is beyond all. */
#define TOKEN(c, s) (counts[LINK(c, s)] -> token[LINK(c, s)] : 255)
#define LESS(a, b) ((a) < (b) -> (a) : (b))
#define MORE(a, b) ((a) > (b) -> (a) : (b))
#define SECOND(x, y, z) MORE(LESS(x, y), LESS(MORE(x, y), z))
#define BEST(c) SECOND(TOKEN(c, 0), TOKEN(c, 1), TOKEN(c, 2))
#define KNOWS(c, s) (counts[LINK(c, s)] && token[LINK(c, s)] >= BEST(c))
#ifdef USE_UNKNOWN_TOKEN
#define IS_KNOWN(c) true
#else
#define IS_KNOWN(c) (LARGEST_TOKEN == 0 || KNOWS(c, 0) + KNOWS(c, 1) + KNOWS(c, 2) >= MAJORITY)
#endif
/* The clock of claim 1 is far ahead. */
#define PROPOSED(c) ((c) == 1 -> 3 : 1)

/* lua/includes/state.lua, grant */
inline grant(c, s) {
  printf("  server %d grants to claim %d\n", s, c);
  holder[s] = (c) + 1;
  queued[LINK(c, s)] = 0;
  yielded[LINK(c, s)] = 0;
#ifndef GIVE_BACK_ANY
  if :: stray[LINK(c, s)] == TAKES_BACK -> stray[LINK(c, s)] = ARRIVES :: else fi;
#endif
  if :: LARGEST_TOKEN > 0 -> lastToken[s] = MORE(lastToken[s] + 1, PROPOSED(c)) :: else fi
}

inline free(s) {
  if
  :: holder[s] > 0 ->
    yielded[LINK(holder[s] - 1, s)] = 0;
#ifndef GIVE_BACK_ANY
    if :: stray[LINK(holder[s] - 1, s)] == TAKES_BACK -> stray[LINK(holder[s] - 1, s)] = ARRIVES :: else fi;
#endif
    holder[s] = 0
  :: else
  fi
}

/* lua/includes/queue.lua, grant_waiters: to the first in the queue; who has gone is passed over. */
#ifdef ORDER_OF_ITS_OWN
#define NTH(n, s) ((s) == 1 -> CLAIMS - 1 - (n) : (n))
#else
#define NTH(n, s) (n)
#endif
inline pump(s) {
  for (i : 0 .. CLAIMS - 1) {
    d = NTH(i, s);
    if
    :: holder[s] == 0 && queued[LINK(d, s)] -> if :: phase[d] == DIED -> queued[LINK(d, s)] = 0 :: else -> grant(d, s) fi
    :: else
    fi
  }
}

/* lua/ops/acquire.lua; `back`: what the claim has there is given back first (yield_grant). */
inline acquire(c, s, back) {
  if
  :: withdrawn[LINK(c, s)]
  :: else ->
    if :: holder[s] == (c) + 1 && (back) -> free(s) :: else fi;
    if :: holder[s] != (c) + 1 -> queued[LINK(c, s)] = 1 :: else fi;
    pump(s)
  fi
}

/* What the claim makes of the answer (ballot.ts, answer). */
inline heed(c, s) {
  counts[LINK(c, s)] = holder[s] == (c) + 1 && !yielded[LINK(c, s)];
  if :: counts[LINK(c, s)] -> token[LINK(c, s)] = lastToken[s] :: else fi
}

inline uncount(c, s) {
  counts[LINK(c, s)] = 0;
  token[LINK(c, s)] = 0
}

/* Whatever it asks for names what it has given back, until that is answered: a request that was not may never arrive, or at any time. */
#ifdef GIVE_BACK_ONCE
#define GIVES_BACK(c, s) (yielded[LINK(c, s)] == GIVEN_BACK)
#else
#define GIVES_BACK(c, s) (yielded[LINK(c, s)] > 0)
#endif
/* It has a grant or a place there, or will never hear. */
#define HAS_SAID(c, s) (s >= SERVERS - DEAD || counts[LINK(c, s)] || queued[LINK(c, s)])

/* One claim and one server. */
proctype link(byte c, s) {
  byte me = LINK(c, s);
  do
  /* It asks, and asks again where that changes something. */
  :: d_step {
      phase[c] == WAITS && !counts[me] && ANSWERS(s) && (announced || LONG_LEASE == 0 || c > 0) &&
        (!queued[me] && holder[s] != c + 1 || holder[s] == 0 || holder[s] == c + 1 && (!yielded[me] || GIVES_BACK(c, s))) ->
      printf("claim %d asks server %d\n", c, s);
      acquire(c, s, GIVES_BACK(c, s));
      heed(c, s)
    }
  /* It asks, and hears nothing. */
  :: d_step {
      phase[c] == WAITS && !counts[me] && s < STRAYS && stray[me] == 0 && (LOSSES == 0 || losses < LOSSES) ->
      printf("claim %d asks server %d and hears nothing\n", c, s);
      stray[me] = (GIVES_BACK(c, s) -> TAKES_BACK : ARRIVES);
      if :: yielded[me] == GIVEN_BACK -> yielded[me] = UNHEARD :: else fi;
      if :: LOSSES > 0 -> losses++ :: else fi
    }
  :: d_step {
      stray[me] > 0 && ANSWERS(s) ->
      printf("a late request of claim %d arrives at server %d\n", c, s);
      arrived = stray[me];
      stray[me] = 0;
      acquire(c, s, arrived == TAKES_BACK);
      nothingLeft = phase[c] != GONE || holder[s] != c + 1 && !queued[me];
      assert(nothingLeft)
    }
  :: d_step {
      stray[me] > 0 ->
      printf("a request of claim %d to server %d is lost\n", c, s);
      stray[me] = 0
    }
#ifndef KEEP_MINORITY
  /* Too few have granted it. */
  :: d_step {
      phase[c] == WAITS && counts[me] && !WON(c) &&
        (PATIENT == 0 || HAS_SAID(c, 0) && HAS_SAID(c, 1) && HAS_SAID(c, 2)) && (LARGEST_TOKEN == 0 || token[me] < LARGEST_TOKEN) ->
      printf("claim %d gives back what server %d granted\n", c, s);
      uncount(c, s);
      yielded[me] = (holder[s] == c + 1 -> GIVEN_BACK : 0)
    }
#endif
  /* A majority has granted it, and too few know its token. */
  :: d_step {
      LARGEST_TOKEN > 0 && phase[c] == WAITS && WON(c) && counts[me] && ANSWERS(s) && token[me] < BEST(c) ->
      printf("claim %d tells server %d its token\n", c, s);
      if
      :: holder[s] == c + 1 ->
        lastToken[s] = MORE(lastToken[s], BEST(c));
        token[me] = lastToken[s]
      :: else -> uncount(c, s)
      fi
    }
  /* A server that lacks a lock which a majority has is asked to join: it does if nobody else has it there. */
  :: d_step {
      phase[c] == HOLDS && WON(c) && !counts[me] && ANSWERS(s) && (holder[s] == 0 || holder[s] == c + 1) &&
        (LARGEST_TOKEN == 0 || lastToken[s] < LARGEST_TOKEN) ->
      printf("server %d is asked to join claim %d\n", s, c);
      if :: GIVES_BACK(c, s) -> free(s); pump(s) :: else fi;
      acquire(c, s, 0);
      /* Whether it has the lock is all that a renewal hears. */
      yielded[me] = 0;
      heed(c, s);
      queued[me] = 0
    }
  :: d_step {
      (LEASES_END == 1 || LEASES_END == 2 && phase[c] == HOLDS) && STANDS(c, s) ->
      printf("claim %d counts on server %d no more\n", c, s);
      uncount(c, s)
    }
  :: d_step {
      phase[c] == ENDS && ANSWERS(s) && (holder[s] == c + 1 || queued[me] || stray[me] > 0 && !withdrawn[me]) ->
      printf("claim %d releases at server %d\n", c, s);
      queued[me] = 0;
      if :: holder[s] == c + 1 -> free(s); pump(s) :: else fi;
#ifndef NO_WITHDRAWAL
      withdrawn[me] = stray[me] > 0;
#endif
      uncount(c, s)
    }
  od
}

#ifdef NO_WITHDRAWAL
#define LEFT_AT(c, s) (ANSWERS(s) && (holder[s] == c + 1 || queued[LINK(c, s)]))
#else
#define LEFT_AT(c, s) (ANSWERS(s) && (holder[s] == c + 1 || queued[LINK(c, s)] || stray[LINK(c, s)] > 0 && !withdrawn[LINK(c, s)]))
#endif

inline forgetVotes(c) {
  uncount(c, 0);
  uncount(c, 1);
  uncount(c, 2)
}

proctype claim(byte c) {
  do
  :: d_step {
      phase[c] == WAITS && WON(c) && IS_KNOWN(c) ->
      printf("claim %d enters\n", c);
      phase[c] = HOLDS;
      for (d : 0 .. CLAIMS - 1) { oneHolder = oneHolder && (d == c || phase[d] != HOLDS || !WON(d)) }
      assert(oneHolder);
      if
      :: LARGEST_TOKEN > 0 ->
        used[c] = BEST(c);
        tokensGrow = used[c] > lastUsed;
        assert(tokensGrow);
        lastUsed = used[c];
        for (d : 0 .. CLAIMS - 1) { if :: used[d] > 0 && d != c -> later[d] = later[d] | (1 << c) :: else fi }
      :: else
      fi;
      skip
    }
  /* Also when it has left, as one that stood still just before it wrote. */
  :: d_step {
#ifdef NO_FENCE
      used[c] > 0 && wrote != c + 1 ->
#else
      used[c] > 0 && wrote != c + 1 && used[c] >= fence ->
#endif
      printf("claim %d writes\n", c);
      noStaleWrite = wrote == 0 || (later[c] & (1 << (wrote - 1))) == 0;
      assert(noStaleWrite);
      fence = used[c];
      wrote = c + 1
    }
  :: d_step {
      phase[c] == HOLDS || ABORT && phase[c] == WAITS ->
      printf("claim %d leaves\n", c);
      phase[c] = ENDS
    }
  :: d_step {
      phase[c] == ENDS && !LEFT_AT(c, 0) && !LEFT_AT(c, 1) && !LEFT_AT(c, 2) ->
      forgetVotes(c);
      phase[c] = GONE
    }
  :: d_step {
      DIE && phase[c] < ENDS ->
      printf("claim %d dies\n", c);
      forgetVotes(c);
      phase[c] = DIED
    }
  /* A majority is told that leases may be long before one is asked for. */
  :: LONG_LEASE && c == 0 && !announced ->
    atomic {
      if
      :: knowsLong[0] = 1; knowsLong[1] = 1
      :: knowsLong[0] = 1; knowsLong[2] = 1
      :: knowsLong[1] = 1; knowsLong[2] = 1
      fi;
      announced = true
    }
  od
}

#define NEXT(s) ((s + 1) % SERVERS)
#define LAST(s) ((s + 2) % SERVERS)

inline sitOut(s, long) {
  if :: memory[s] == NEW -> unmet-- :: else -> blanks-- fi;
  /* It may have been told before it was seen to. */
  knowsLong[s] = knowsLong[s] || long;
  memory[s] = (LONG_LEASE && !knowsLong[s] -> SITS_OUT_SHORT : SITS_OUT)
}

#define STANDS_FOR_ANY(s) (STANDS(0, s) || STANDS(1, s) || CLAIMS > 2 && STANDS(CLAIMS - 1, s))

proctype server(byte s) {
  do
  :: d_step {
      holder[s] > 0 && !STANDS(holder[s] - 1, s) && (LEASES_END == 1 || LEASES_END == 2 && phase[holder[s] - 1] == HOLDS || phase[holder[s] - 1] >= GONE) ->
      printf("a lease of claim %d ends at server %d\n", holder[s] - 1, s);
      free(s)
    }
  :: d_step {
      blanks < FORGET && !HAS_NONE(s) ->
      printf("server %d forgets\n", s);
      free(s);
      for (d : 0 .. CLAIMS - 1) {
        queued[LINK(d, s)] = 0;
        withdrawn[LINK(d, s)] = 0
      }
      lastToken[s] = 0;
      knowsLong[s] = 0;
      memory[s] = BLANK;
      blanks++
    }
#ifdef NO_SITTING_OUT
  :: memory[s] == BLANK -> atomic { memory[s] = VOTES; blanks-- }
#else
  /* If none has any, nobody has a lock by their votes. A majority without may be some that forgot, and others that nobody has reached. */
  :: d_step {
      HAS_NONE(s) && ALL_ARE_NEW ->
      printf("all without memory vote\n");
      for (i : 0 .. SERVERS - 1) { if :: HAS_NONE(i) -> memory[i] = VOTES :: else fi }
      blanks = 0;
      unmet = 0
    }
#ifdef ASK_ONE_OTHER
  :: HAS_NONE(s) && !ALL_ARE_NEW -> atomic { if :: true -> sitOut(s, knowsLong[NEXT(s)]) :: true -> sitOut(s, knowsLong[LAST(s)]) fi }
#else
  :: d_step { HAS_NONE(s) && !ALL_ARE_NEW -> sitOut(s, knowsLong[NEXT(s)] || knowsLong[LAST(s)]) }
#endif
  :: d_step {
      memory[s] == SITS_OUT && !STANDS_FOR_ANY(s) || memory[s] == SITS_OUT_SHORT && !STANDS(1, s) ->
      printf("server %d votes again\n", s);
      /* By then no request is under way that was made before. */
      for (d : 0 .. CLAIMS - 1) { stray[LINK(d, s)] = 0 }
#ifndef CLOCKS_APART
      /* And what any claim proposes is beyond the tokens of before. */
      lastToken[s] = lastUsed;
#endif
      memory[s] = VOTES
    }
#endif
  od
}

init {
  atomic {
    for (i : 0 .. UNMET - 1) { memory[SERVERS - 1 - i] = NEW }
    unmet = UNMET;
    for (i : 0 .. CLAIMS - 1) {
      for (n : 0 .. SERVERS - 1 - DEAD) { run link(i, n) }
      run claim(i)
    }
    for (n : 0 .. SERVERS - 1 - DEAD) { run server(n) }
  }
  do
  /* Nothing more can happen. */
  :: timeout ->
    d_step {
      for (i : 0 .. CLAIMS - 1) { everyoneCame = everyoneCame && phase[i] >= GONE }
      for (n : 0 .. LINKS - 1) {
        nothingLeft = nothingLeft && holder[n % SERVERS] == 0 && (!queued[n] || phase[n / SERVERS] == DIED)
      }
      everyoneCame = everyoneCame || LARGEST_TOKEN > 0;
      nothingLeft = nothingLeft || LARGEST_TOKEN > 0;
      assert(everyoneCame);
      assert(nothingLeft)
    }
  od
}

ltl settles { <> (phase[0] >= GONE && phase[1] >= GONE) }
