/*
 * The grace period: one mutex on a server that loses writes. grace.md maps the steps to the code.
 *
 * Of two overlapping grants, one was made before a loss and the other after it. The holder (process 0) has the earlier one, and the
 * contender (process 1) the later one. Only the start of the later one matters, so it has no lease.
 *
 * Every duration is a number of ticks that counts down. A request is sent and executed in one step, and its reply arrives in another.
 */

#include "reached.pml"

/* --- bounds and features --- */

/* The faults that may occur: RESTART (without data), FAILOVER (to any earlier state) and FLUSH. This is their total number. */
#ifndef LOSSES
#define LOSSES 1
#endif
/* A third process only checks the server, and may close. */
#ifndef PROCESSES
#define PROCESSES 2
#endif
#ifndef GRACE
#define GRACE 2
#endif
/* LONG_LEASE: the lease is longer than the grace period, and a holder takes each step of its check within a tick. */
#ifdef LONG_LEASE
#define LEASE (GRACE + 1)
#else
#define LEASE GRACE
#endif
/* NEWCOMER: the contender starts at any time, and remembers no server. */
/* DOWNTIME: a server refuses connections before it restarts. */
/* LOST_SUBSCRIPTION: the contender loses its subscription, but not its connection for requests. */

#define HOLDER 0
#define CONTENDER 1
#define NONE 0
#define DECREMENT(ticks) ticks = (ticks > 0 -> ticks - 1 : 0)

/* --- the server --- */

typedef Data {
  /* The rest of the holder's lease. */
  byte lease;
  /* The contender's pending grant. */
  bit hasGrant;
  /* The grace record: its stamp, or NONE if it is missing, the run that has last used it, and the rest of its pause. */
  byte stamp;
  byte usedBy;
  byte pause
}

Data data;
Data replica;
/* Changes with each restart or failover. */
byte runId = 1;
byte lastStamp = 1;
byte losses;
/* The ticks since the record's first use on this run, up to GRACE. */
byte age = GRACE;
/* The record that this run has found shows no use for longer than the grace period. */
bit isLongUnused;
bit isDown;
/* The server has started so recently that processes may still be reconnecting. */
bit isYoung;
/* A process that remembers an earlier run has checked this one. Only the assumptions read it. */
bit isReported = 1;

/* The call after a flush: the answers that its latest round still needs, and for how long they are awaited. */
byte awaited;
byte callTicks;

/* --- the processes --- */

mtype = { IDLE, REPLIED, WITHHELD, HOLDING, VERIFYING, TIMED, CALL, SETTLING };

typedef Process {
  bit isConnected;
  bit isClosed;
  byte refusedTicks;
  byte seenStamp;

  /* IDLE, REPLIED (a grant is on its way), WITHHELD or HOLDING. */
  mtype claim = IDLE;
  byte grantStamp;
  /* There has been a doubt since the request was sent. */
  bit isGrantDoubted;

  /* IDLE, REPLIED (a report is on its way) or VERIFYING. */
  mtype check = IDLE;
  byte replyStamp;
  byte replyRun;
  byte replyPause;
  /* NONE, TIMED, CALL or SETTLING. */
  mtype replyWait;

  /* The last report. */
  byte reportStamp;
  byte rememberedRun;
  bit waitsForOthers;
  byte verifiedStamp;
  bit isCurrent;
  bit hasNewDoubt;
  /* The process's own copy of the pause. Only a check ends it. */
  bit isPaused;
  byte pauseTicks;

  /* The subscription has a connection of its own, which has ended. */
  bit isUnsubscribed;
  /* By what the process knows, the latest round of the call has counted it. */
  bit wasCounted;
  /* That round has received its answer. */
  bit hasAnswered
}

Process process[PROCESSES];

/* The rest of the lease that the holder relies on. */
byte validity;
/* The contender has acquired the lock while the holder's grant was on its way or withheld. */
bit isOvertaken;

bool mutualExclusion = true;

hidden byte i;
hidden byte isRevised;
hidden byte isMissing;
hidden byte needsVerification;
hidden short ticks;

#define ME process[p]
#define IS_HOLDING(q) (process[q].claim == HOLDING)

/* Once the holder has no grant after the last loss, nothing can overlap. Small runs go on, to show that the gate opens again. */
#if LOSSES > 1 || PROCESSES > 2
#define IS_OVER (losses == LOSSES && validity == 0)
#else
#define IS_OVER false
#endif

#ifdef NO_GATE
#define IS_OPEN true
#else
#define IS_OPEN (ME.isCurrent && !ME.isPaused)
#endif
#ifdef NO_CONFIRMATION
#define IS_USABLE true
#else
#define IS_USABLE (!ME.isGrantDoubted)
#endif

/* --- the limits of the guarantee --- */

/* A process that remembers nothing meets an empty or long-unused server only after another has reported the loss, or while it is young. */
#if defined(NEWCOMER) && !defined(LATE_REPORT)
#define HAS_RECENT_RECORD (data.stamp != NONE && data.usedBy != runId && !isLongUnused)
#define MAY_CHECK (ME.rememberedRun != NONE || isReported || isYoung || HAS_RECENT_RECORD)
#define MAY_AGE isReported
#else
#define MAY_CHECK true
#define MAY_AGE true
#endif

/* No holder is disconnected at a flush. Processes that remember the pause of an earlier loss do not depend on that. */
#ifdef NEWCOMER
#define MAY_FLUSH (process[HOLDER].isConnected || validity == 0)
#else
#define MAY_FLUSH true
#endif

/* The holder of a long lease is neither blocked nor cut off. */
#if defined(LONG_LEASE) && !defined(BLOCKED_HOLDER)
#define HAS_CHECKED(q) (process[q].isConnected && process[q].check == IDLE && process[q].verifiedStamp == data.stamp)
#define MAY_TICK (validity == 0 || HAS_CHECKED(HOLDER) && data.usedBy == runId)
#else
#define MAY_TICK true
#endif

/* --- steps of the server --- */

inline copy(to, from) {
  to.lease = from.lease;
  to.hasGrant = from.hasGrant;
  to.stamp = from.stamp;
  to.usedBy = from.usedBy;
  to.pause = from.pause
}

inline clear(target) {
  target.lease = 0;
  target.hasGrant = 0;
  target.stamp = NONE;
  target.usedBy = NONE;
  target.pause = 0
}

inline end_call() {
  awaited = 0;
  callTicks = 0;
  for (i : 0 .. PROCESSES - 1) { process[i].wasCounted = 0; process[i].hasAnswered = 0 }
}

inline count_loss() {
  losses++;
  age = GRACE;
  isLongUnused = 0;
  end_call();
  if
  :: losses == LOSSES -> clear(replica)
  :: else
  fi
}

inline start_run() {
  runId++;
  isReported = 0;
  for (i : 0 .. PROCESSES - 1) { process[i].isConnected = 0 }
  count_loss()
}

inline fail_over(unused) {
  printf("the replica is promoted\n");
  copy(data, replica);
  start_run();
  isYoung = 0;
  isLongUnused = unused
}

#define IS_SUBSCRIBED(q) (process[q].isConnected && !process[q].isUnsubscribed)
#ifdef STALE_SUBSCRIPTION
#define CLAIMS_SUBSCRIPTION(q) process[q].isConnected
#else
#define CLAIMS_SUBSCRIPTION(q) IS_SUBSCRIBED(q)
#endif

inline publish_call() {
  awaited = 0;
  for (i : 0 .. PROCESSES - 1) {
    awaited = awaited + IS_SUBSCRIBED(i);
    process[i].wasCounted = CLAIMS_SUBSCRIPTION(i);
    process[i].hasAnswered = 0
  }
  printf("the server calls %d processes\n", awaited)
}

inline extend_pause(duration) {
  ticks = duration;
  if
  :: ticks > data.pause ->
    printf("the record gets a pause of %d ticks\n", ticks);
    data.pause = ticks;
    isRevised = 1
  :: else
  fi
}

inline revise_record() {
  isMissing = (data.stamp == NONE);
  isRevised = (data.usedBy != runId);
  if
  :: isRevised ->
#ifndef IGNORE_RECORD
    if
    :: !isMissing && !isLongUnused -> extend_pause(GRACE)
    :: else
    fi;
#endif
    data.usedBy = runId;
    isLongUnused = 0;
    age = 0
  :: else
  fi;

  if
  :: ME.rememberedRun != NONE && ME.rememberedRun != runId ->
#ifndef IGNORE_REMEMBERED
    extend_pause(GRACE - age - ME.refusedTicks);
#endif
    isReported = 1
  :: else
  fi;

  if
  :: isRevised -> lastStamp++; data.stamp = lastStamp
  :: else
  fi;
#ifndef NO_CALL
  if
  :: isMissing -> callTicks = GRACE; publish_call()
  :: else
  fi
#endif
}

#ifdef EARLY_ANSWER
#define HAS_VERIFIED true
#else
#define HAS_VERIFIED (ME.verifiedStamp == data.stamp)
#endif
#ifdef COUNT_TWICE
#define IS_NEW_ANSWER (ME.wasCounted && HAS_VERIFIED)
#else
#define IS_NEW_ANSWER (ME.wasCounted && HAS_VERIFIED && !ME.hasAnswered)
#endif

inline continue_call(isRoundDue) {
  if
  :: awaited > 0 && IS_NEW_ANSWER ->
    printf("process %d answers the call\n", p);
    ME.hasAnswered = 1;
    awaited--;
    if
    :: awaited == 0 ->
#if defined(FLUSH) || defined(RESTART)
      REACHED("all processes answer a call");
#endif
      end_call()
    :: else
    fi
  :: awaited > 0 && !IS_NEW_ANSWER && isRoundDue ->
#if defined(FLUSH) || defined(RESTART)
    REACHED("a call is repeated");
#endif
    publish_call()
  :: else
  fi
}

inline check_grace(isRoundDue) {
  printf("process %d checks the server\n", p);
  revise_record();
  continue_call(isRoundDue);

  ME.check = REPLIED;
  ME.hasNewDoubt = 0;
  ME.replyStamp = data.stamp;
  ME.replyRun = runId;
  ME.replyPause = data.pause;
  ME.replyWait = (data.pause > 0 -> TIMED : (awaited > 0 -> CALL : NONE));
#ifndef NO_SETTLING
  ME.replyWait = (ME.replyWait == NONE && isYoung -> SETTLING : ME.replyWait)
#endif
}

/* --- steps of a process --- */

inline doubt_grant() {
  ME.isGrantDoubted = (ME.claim == REPLIED || ME.claim == WITHHELD);
  ME.isCurrent = 0
}

inline doubt() {
  doubt_grant();
  ME.hasNewDoubt = (ME.check != IDLE)
}

inline see_stamp(stamp) {
  if
  :: stamp != ME.seenStamp -> doubt()
  :: else
  fi;
  ME.seenStamp = stamp
}

inline end_claim(q) {
  process[q].claim = IDLE;
  process[q].grantStamp = NONE;
  process[q].isGrantDoubted = 0;
  if
  :: q == HOLDER -> validity = 0; isOvertaken = 0
  :: else -> data.hasGrant = 0; replica.hasGrant = 0
  fi
}

inline discard_report() {
  ME.replyStamp = NONE;
  ME.replyRun = NONE;
  ME.replyPause = 0;
  ME.replyWait = NONE
}

inline finish_check() {
  ME.isCurrent = !ME.hasNewDoubt && !ME.waitsForOthers;
  ME.check = IDLE;
  ME.hasNewDoubt = 0;
  ME.waitsForOthers = 0
}

#ifdef FORGET_PAUSE
#define KEEPS_OWN false
#else
#define KEEPS_OWN (ME.pauseTicks > ME.replyPause)
#endif

inline accept_report() {
  printf("process %d receives a report with stamp %d and a pause of %d ticks\n", p, ME.replyStamp, ME.replyPause);
  see_stamp(ME.replyStamp);
  ME.waitsForOthers = (ME.replyWait == CALL || ME.replyWait == SETTLING);
  if
  :: ME.waitsForOthers || ME.reportStamp != NONE && ME.reportStamp != ME.replyStamp -> doubt_grant()
  :: else
  fi;
  if
  :: !KEEPS_OWN -> ME.isPaused = (ME.replyWait == TIMED || ME.replyWait == CALL); ME.pauseTicks = ME.replyPause
  :: else
  fi;

  needsVerification = (ME.replyStamp != ME.verifiedStamp && (ME.reportStamp != NONE || ME.replyWait == CALL));
  ME.reportStamp = ME.replyStamp;
  ME.rememberedRun = ME.replyRun;
  ME.refusedTicks = 0;
  discard_report();
  if
  :: needsVerification -> ME.check = VERIFYING
  :: else -> ME.verifiedStamp = ME.reportStamp; finish_check()
  fi
}

inline renew_lock() {
  if
  :: data.lease > 0 -> data.lease = LEASE; validity = LEASE
  :: else ->
    printf("process %d learns that its lock is lost\n", p);
    REACHED("a holder learns of its loss");
    end_claim(p)
  fi
}

inline verify_locks() {
  printf("process %d verifies its locks\n", p);
  if
#if defined(VERIFY_WITHOUT_RENEWAL)
  :: IS_HOLDING(p) && data.lease == 0 -> renew_lock()
#elif !defined(NO_VERIFICATION)
  :: IS_HOLDING(p) -> renew_lock()
#endif
  :: else -> skip
  fi;
  ME.verifiedStamp = ME.reportStamp;
  finish_check()
}

inline request_lock() {
  printf("the server grants the lock to process %d\n", p);
  if
  :: p == HOLDER -> end_claim(CONTENDER); data.lease = LEASE; validity = LEASE; isOvertaken = 0
  :: else -> data.hasGrant = 1; replica.hasGrant = 0
  fi;
  ME.claim = REPLIED;
  ME.grantStamp = data.stamp;
  ME.isGrantDoubted = 0
}

/* The reply to a renewal has no stamp. */
inline confirm_grant() {
  printf("process %d confirms its withheld grant\n", p);
  ME.isGrantDoubted = 0;
  if
  :: p == HOLDER -> renew_lock()
  :: p == CONTENDER && !data.hasGrant -> end_claim(p)
  :: else
  fi
}

inline use_grant() {
  printf("process %d acquires the lock\n", p);
  if
  :: p == HOLDER ->
    mutualExclusion = !isOvertaken;
    ME.claim = HOLDING
  :: else ->
    REACHED("the contender acquires the lock");
    mutualExclusion = !IS_HOLDING(HOLDER);
    isOvertaken = (validity > 0);
    end_claim(p)
  fi;
  assert(mutualExclusion)
}

/* The replies that have not arrived by now are lost. */
inline connect() {
  printf("process %d connects\n", p);
  ME.isConnected = 1;
  ME.wasCounted = 0;
  if
  :: ME.claim == REPLIED -> end_claim(p)
  :: else
  fi;
  if
  :: ME.check == REPLIED -> discard_report(); ME.check = IDLE; ME.hasNewDoubt = 0; ME.isCurrent = 0
  :: else
  fi;
#ifndef TRUST_RECONNECT
  doubt()
#endif
}

#define MAY_REQUEST (p == HOLDER && losses < LOSSES || p == CONTENDER && losses > 0 && data.lease == 0)

proctype locksmith(byte p) provided (!IS_OVER) {
end:
  do
  :: d_step { !ME.isConnected && !ME.isClosed && !isDown -> connect() }

  /* The first request, or the repetition of one whose grant was withheld for too long or lost. */
  :: d_step { MAY_REQUEST && ME.isConnected && (ME.claim == IDLE || ME.claim == WITHHELD) -> request_lock() }
  :: d_step {
      ME.claim == REPLIED ->
      printf("process %d receives its grant with stamp %d\n", p, ME.grantStamp);
#ifndef IGNORE_STAMP
      see_stamp(ME.grantStamp);
#endif
      ME.claim = WITHHELD;
      ME.grantStamp = NONE
    }
  :: d_step { ME.claim == WITHHELD && IS_OPEN && !IS_USABLE && ME.isConnected -> confirm_grant() }
  :: d_step { ME.claim == WITHHELD && IS_OPEN && IS_USABLE -> use_grant() }
  :: d_step { IS_HOLDING(p) && ME.isConnected -> printf("process %d renews\n", p); renew_lock() }
  :: d_step { IS_HOLDING(p) && ME.isConnected -> printf("process %d releases the lock\n", p); data.lease = 0; end_claim(p) }

  :: d_step { ME.isConnected && ME.check == IDLE && MAY_CHECK -> check_grace(false) }
  :: d_step { ME.isConnected && ME.check == IDLE && MAY_CHECK && awaited > 0 -> check_grace(true) }
  :: d_step { ME.check == REPLIED -> accept_report() }
  :: d_step { ME.check == VERIFYING && (ME.isConnected || !IS_HOLDING(p)) -> verify_locks() }
  :: d_step { ME.check == VERIFYING && IS_HOLDING(p) -> printf("the verification of process %d fails\n", p); finish_check() }
  /* A call can be late, repeated or lost. */
  :: d_step { awaited > 0 && ME.wasCounted && IS_SUBSCRIBED(p) -> printf("process %d receives the call\n", p); doubt() }

  :: d_step { p == 2 && ME.isConnected && ME.check == IDLE -> printf("process %d closes\n", p); ME.isConnected = 0; ME.isClosed = 1 }
#ifdef LOST_SUBSCRIPTION
  :: d_step { p == CONTENDER && IS_SUBSCRIBED(p) -> printf("process %d loses its subscription\n", p); ME.isUnsubscribed = 1 }
  :: d_step { ME.isUnsubscribed -> printf("process %d subscribes again\n", p); ME.isUnsubscribed = 0; ME.wasCounted = 0; doubt() }
#endif
#ifdef DISCONNECTED_HOLDER
  :: d_step { ME.isConnected -> printf("process %d loses its connection\n", p); ME.isConnected = 0 }
#endif
  od
}

inline expire(target) {
  DECREMENT(target.pause);
  DECREMENT(target.lease)
}

inline count_refusal(q) {
  process[q].refusedTicks = (process[q].refusedTicks < GRACE -> process[q].refusedTicks + 1 : GRACE)
}

inline tick() {
  printf("tick\n");
  expire(data);
  expire(replica);
  age = (age < GRACE -> age + 1 : GRACE);
  DECREMENT(validity);
  if
  :: validity == 0 -> end_claim(HOLDER)
  :: else
  fi;
  DECREMENT(callTicks);
  if
  :: callTicks == 0 -> end_call()
  :: else
  fi;
  for (i : 0 .. PROCESSES - 1) {
    DECREMENT(process[i].pauseTicks);
    if
    :: isDown -> count_refusal(i)
#ifdef REFUSED_WHILE_UP
    :: !isDown && !process[i].isConnected && runId == 1 -> count_refusal(i)
#endif
    :: else
    fi
  }
  skip
}

init {
  atomic {
    d_step {
      data.stamp = 1;
      data.usedBy = 1;
      for (i : 0 .. PROCESSES - 1) {
        if
#ifdef NEWCOMER
        :: i == CONTENDER
#endif
        :: else ->
          process[i].isConnected = 1;
          process[i].isCurrent = 1;
          process[i].seenStamp = 1;
          process[i].reportStamp = 1;
          process[i].verifiedStamp = 1;
          process[i].rememberedRun = 1
        fi
      }
      skip
    }
    run locksmith(HOLDER);
    run locksmith(CONTENDER);
#if PROCESSES > 2
    run locksmith(2)
#endif
  }
end:
  do
  :: d_step { !IS_OVER && MAY_TICK -> tick() }
#ifdef RESTART
  :: d_step {
      losses < LOSSES ->
      printf("the server restarts without data\n");
      clear(data);
      start_run();
#ifdef NEWCOMER
      isYoung = 1;
#endif
#ifdef DOWNTIME
      isDown = 1
#endif
    }
  :: d_step { isDown -> printf("the server accepts connections\n"); isDown = 0 }
  :: d_step { isYoung && MAY_AGE -> printf("the server is no longer young\n"); isYoung = 0 }
#endif
#ifdef FAILOVER
  :: d_step { losses < LOSSES -> printf("the replica catches up\n"); copy(replica, data) }
  :: d_step { losses < LOSSES -> fail_over(0) }
  :: d_step { losses < LOSSES && replica.stamp != NONE -> fail_over(1) }
#endif
#ifdef FLUSH
  :: d_step { losses < LOSSES && MAY_FLUSH -> printf("the server is flushed\n"); clear(data); count_loss() }
#endif
#ifdef REFUSED_WHILE_UP
  :: d_step { runId == 1 -> printf("a proxy refuses the connections of process 1\n"); process[CONTENDER].isConnected = 0 }
#endif
  od
}
