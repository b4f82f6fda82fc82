/*
 * The protocol of halocksmith/lockfile (src/lockfile/). Three processes make their attempts, and can crash before any call.
 * lockfile.md describes the defines and the assumptions.
 */
#include "reached.pml"

#define OURS 3
#ifndef ATTEMPTS
#define ATTEMPTS 2
#endif
#define ID (1 + me * ATTEMPTS + attempt)
#define PROCESS_OF(id) ((id - 1) / ATTEMPTS)

/* The directory `.owner`, and the ID of the claim in it. */
bool ownerExists;
byte claim;

/* The directory `.lock`, with the process that created it and the ID that tagged it. The proper-lockfile process has the index OURS. */
bool lockExists;
byte creator;
byte tag;

/* One bit for each ID whose claim has become a tombstone. */
byte tombstones;
#define HAS_TOMBSTONE(id) ((tombstones & (1 << id)) != 0)

bool isDead[OURS + 1];
byte ourHolders;
byte peerHolders;

#ifdef NOTHING_STALE
#define IS_STALE false
#else
#define IS_STALE isDead[creator]
#endif

/* Whether a dead claim ends the lease of the directory. */
#ifdef IGNORE_TAG
#define IS_PROOF(id) (id != 0 && lockExists)
#else
#define IS_PROOF(id) (id != 0 && tag == id)
#endif

#ifdef MISSING_IS_DEAD
#define IS_ABANDONED (tag != 0 || IS_STALE)
#else
#define IS_ABANDONED IS_STALE
#endif

#ifdef WINDOWS
#define CAN_RENAME (!ownerExists)
#else
#define CAN_RENAME (claim == 0)
#endif

/* One atomic file system call, or a crash before it. */
#define CALL(effect) if :: d_step { effect } :: goto crash fi

inline make_lock() {
  ok = !lockExists;
  if :: ok -> lockExists = true; creator = me :: else fi
}

inline remove_lock() { lockExists = false; creator = 0; tag = 0 }

inline unlink_claim(id) { if :: claim == id -> claim = 0 :: else fi }

inline remove_owner() { if :: claim == 0 -> ownerExists = false :: else fi }

inline check_exclusion() {
  assert(ourHolders <= 1);
#ifdef EXCLUDES_PEER
  assert(ourHolders + peerHolders <= 1);
#endif
}

active [OURS] proctype ours() {
  byte me = _pid;
  byte attempt, seen, seenTag;
  bool ok;
list:
  CALL(seen = claim);
  if
  :: seen == 0
#ifdef LEASE_EXPIRES
  :: seen != 0 && !isDead[PROCESS_OF(seen)]
#endif
  :: seen != 0 && isDead[PROCESS_OF(seen)] -> REACHED("a dead claim is found")
  :: seen != 0 && !isDead[PROCESS_OF(seen)] -> goto next
  fi;
  /* The code also stops here at a fresh directory without such evidence, unless `.owner` was missing. Going on covers both cases. */
  CALL(ok = IS_PROOF(seen); seenTag = (ok -> tag : 0));
  CALL(if :: ok && claim == seen -> claim = 0; tombstones = tombstones | (1 << seenTag) :: else fi; seenTag = 0; ok = false);
#ifdef RECURSIVE_REMOVAL
  CALL(if :: seen != 0 -> claim = 0 :: else fi; seen = 0);
#else
  CALL(unlink_claim(seen); seen = 0);
#endif
  CALL(remove_owner());
  CALL(ok = CAN_RENAME; if :: ok -> ownerExists = true; claim = ID :: else fi);
  if :: !ok -> REACHED("a rename fails"); goto list :: else fi;

  CALL(make_lock());
  if
  :: !ok ->
    CALL(seen = lockExists; ok = !lockExists || IS_ABANDONED; seenTag = tag);
    CALL(ok = ok || HAS_TOMBSTONE(seenTag); tombstones = tombstones & ~(1 << seenTag); seenTag = 0);
    if :: !ok -> goto withdraw :: else fi;
    CALL(if :: seen -> remove_lock() :: else fi; seen = 0);
    CALL(make_lock());
    if :: !ok -> goto withdraw :: else -> REACHED("a lock directory is replaced") fi
  :: else
  fi;
  CALL(ok = lockExists; if :: ok -> tag = ID :: else fi);
  if :: !ok -> goto withdraw :: else fi;

  d_step { ourHolders++; printf("process %d acquires the lock\n", me); check_exclusion() }
  ourHolders--;

  CALL(ok = (tag == ID));
  CALL(if :: ok -> remove_lock() :: else fi);
withdraw:
  CALL(unlink_claim(ID));
  CALL(remove_owner());
next:
  atomic { attempt++; seen = 0; ok = false }
  if :: attempt < ATTEMPTS -> goto list :: else fi;
crash:
  atomic { isDead[me] = true; attempt = 0; seen = 0; seenTag = 0; ok = false; printf("process %d ends\n", me) }
}

#ifdef CLEAN_UP
/* Deletes claims and tombstones, at any time and any number of times. */
active proctype cleanUp() {
end:
  do
  :: d_step { claim != 0 -> claim = 0; printf("a claim is deleted\n") }
  :: d_step { ownerExists && claim == 0 -> ownerExists = false }
  :: d_step { tombstones != 0 -> tombstones = 0 }
  od
}
#endif

#ifdef PEER
active proctype properLockfile() {
  byte me = OURS;
  bool ok;
  CALL(make_lock());
  if
  :: !ok ->
    CALL(ok = lockExists && IS_STALE);
    if :: !ok -> goto crash :: else fi;
    CALL(remove_lock());
    CALL(make_lock());
    if :: !ok -> goto crash :: else fi
  :: else
  fi;
  CALL(tag = 0);
  d_step { peerHolders++; printf("proper-lockfile acquires the lock\n"); check_exclusion() }
  peerHolders--;
  CALL(remove_lock());
crash:
  atomic { isDead[me] = true; ok = false }
}
#endif
