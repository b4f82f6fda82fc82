/*
 * Fencing tokens, and a resource that rejects a write whose token is smaller than one it has seen.
 *
 * Grants are numbered from 1, and messages carry that number, because an id can be granted again before its claim has received the earlier grant.
 */
#if FENCE
/* Requests that are in flight at the token bound are still granted. */
#define MAX_GRANTS (TOKENS + CLAIMS + LOSSES + 1)

byte micros = 1;              /* the server's clock in microseconds, which advances between any two grants or handoffs */
byte last_token;              /* the last token known to the server */
byte grant_count;
byte handoff_count;
byte first_token[MAX_GRANTS];
bool allows_handoff[MAX_GRANTS];
byte server_grant[CLAIMS];    /* the grant that the server has, that a reply or a notification carries, and that the claim has received */
byte reply_grant[CLAIMS];
byte pushed_grant[CLAIMS];
byte own_grant[CLAIMS];
byte token[CLAIMS];           /* the holder's token */
byte max_seen_token;          /* the largest token that the resource has seen */
byte delayed_token;           /* the token of a process that paused between its check and its write; 0: none */

/* lease/token-ranges.ts: the first two claims belong to one locksmith, which hands counted locks off with the tokens of its newest grant. */
#define SHARES_RANGE(id) (!IS_EXCLUSIVE(id) && id < 2)
byte range_next;
byte range_last;
bool is_unconfirmed[CLAIMS];  /* the token is the first from the range of a newer grant */
bool is_confirming[CLAIMS];   /* the renewal in flight was sent after that token was taken */

/* Ghost variables for the properties. A sequence number is the true order of exclusive holders: by grant, and then by handoff. */
byte sequence[CLAIMS];
byte written_sequence;
byte delayed_sequence;
byte max_used_token;
byte later_token[MAX_GRANTS]; /* the token of the first grant after this one was lost; 0: not lost */
#define NO_LATER_GRANT 255
byte replaced_token[CLAIMS];  /* max_used_token when the claim renewed another grant than its own */
byte min_restart_micros;      /* the assumption about data loss */
hidden byte grant_index, tokens_ordered;

#define WITHIN_TOKEN_BOUND (grant_count + handoff_count < TOKENS)
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define IS_TOKEN_CONFIRMED(id) (!is_unconfirmed[id])
#define FENCE_ONLY(steps) steps

/* includes/state.lua, next_token and grant */
inline new_token(id) {
#ifdef TOKEN_IS_TIME
  last_token = micros;
#else
  last_token = MAX(last_token + 1, micros);
#endif
  grant_count++;
  server_grant[id] = grant_count;
  first_token[grant_count] = last_token;
  printf("  claim %d gets token %d at time %d\n", id, last_token, micros);
  /* The code allows handoffs only if the token is the server's time. A server that skips tokens does not depend on that. */
  allows_handoff[grant_count] = SKIP_TOKENS || last_token == micros;
  tokens_ordered = last_token > max_used_token;
  assert(tokens_ordered);
  for (grant_index : 1 .. grant_count) {
    later_token[grant_index] = (later_token[grant_index] == NO_LATER_GRANT -> last_token : later_token[grant_index])
  }
#ifdef RESTART_TOO_SOON
  min_restart_micros = last_token + HANDOFF_TOKENS;
#elif defined(RESTART_AFTER_GRANT_TIME)
  min_restart_micros = micros + HANDOFF_TOKENS + 1;
#elif RESTARTS
  min_restart_micros = last_token + HANDOFF_TOKENS + 1;
#endif
  last_token = last_token + (IS_EXCLUSIVE(id) -> 0 : SPARE_TOKENS);
  micros++
}

/* includes/state.lua, record_token: a release reports the last used token. So do renewals, but no property depends on that. */
inline record_token(id) {
#ifndef NO_TOKEN_REPORT
  last_token = MAX(token[id], last_token);
#endif
  server_grant[id] = 0
}

/* includes/state.lua, revoke: the holder has not released the lock, and may still be using its reserved tokens. */
inline revoke(id) {
  if
  :: server_grant[id] > 0 ->
    last_token = (SKIP_TOKENS && IS_EXCLUSIVE(id) -> MAX(last_token, first_token[server_grant[id]] + HANDOFF_TOKENS) : last_token);
    later_token[server_grant[id]] = NO_LATER_GRANT;
    server_grant[id] = 0
  :: else
  fi
}

inline receive_token(id, number) {
  own_grant[id] = number;
  token[id] = first_token[number];
  sequence[id] = number * TOKENS;
  pushed_grant[id] = 0;
  if
  :: SHARES_RANGE(id) && token[id] >= range_next ->
    range_next = token[id] + 1;
    range_last = token[id] + SPARE_TOKENS
  :: else
  fi
}

/* A holder starts. A process that has lost a lock never uses a token as large as a later holder's. new_token checks the tokens used earlier. */
inline use_token(id) {
  printf("  its token is %d\n", token[id]);
  tokens_ordered = (later_token[own_grant[id]] == 0 || token[id] < later_token[own_grant[id]]) && token[id] >= replaced_token[id];
  assert(tokens_ordered);
  max_used_token = MAX(max_used_token, token[id]);
#if HANDOFF && (FORCED_RELEASES || RESTARTS)
  if
  :: token[id] > first_token[own_grant[id]] && later_token[own_grant[id]] > 0 && later_token[own_grant[id]] != NO_LATER_GRANT ->
    REACHED("a lost lock is handed off after a later grant")
  :: else
  fi
#endif
}

#if defined(HANDOFF_FOLLOWS_CLOCK) || defined(UNLIMITED_HANDOFFS)
#define HAS_EXCLUSIVE_TOKEN(id) true
#else
#define HAS_EXCLUSIVE_TOKEN(id) (token[id] < first_token[own_grant[id]] + HANDOFF_TOKENS)
#endif
#define HAS_HANDOFF_TOKEN(id) \
  (allows_handoff[own_grant[id]] && (IS_EXCLUSIVE(id) -> HAS_EXCLUSIVE_TOKEN(id) : SHARES_RANGE(id) && range_next <= range_last))

/* Hands the lock off to the next claim in the same process, under the same id and lease: lease/shared-grant.ts. */
inline hand_off(id) {
  if
  :: IS_EXCLUSIVE(id) ->
#ifdef HANDOFF_SAME_TOKEN
    skip
#elif defined(HANDOFF_TOO_FAST)
    token[id] = token[id] + 2
#elif defined(HANDOFF_FOLLOWS_CLOCK)
    token[id] = MAX(token[id] + 1, micros)
#else
    token[id]++
#endif
  :: else ->
#ifndef BORROW_UNCONFIRMED
    is_unconfirmed[id] = token[id] < range_last - SPARE_TOKENS;
#endif
    token[id] = range_next;
    range_next++
  fi;
  micros++; /* at most one token per elapsed microsecond */
  handoff_count++;
  sequence[id]++
}

inline confirm_token(id) {
  if
  :: is_confirming[id] ->
#if HANDOFF && !EXCLUSIVE
    REACHED("a token from a newer grant is confirmed");
#endif
    is_confirming[id] = false;
    is_unconfirmed[id] = false
  :: else
  fi
}

inline clear_token(id) {
  token[id] = 0;
  own_grant[id] = 0;
  reply_grant[id] = 0;
  pushed_grant[id] = 0;
  is_unconfirmed[id] = false;
  is_confirming[id] = false;
  replaced_token[id] = 0;
  sequence[id] = 0
}

inline write(writer_token, writer_sequence) {
  if
  :: writer_token >= max_seen_token ->
    assert(writer_sequence >= written_sequence); /* a stale write is never accepted */
    max_seen_token = writer_token;
    written_sequence = writer_sequence
  :: else -> REACHED("a stale write is rejected")
  fi
}
#else
#define WITHIN_TOKEN_BOUND true
#define IS_TOKEN_CONFIRMED(id) true
#define FENCE_ONLY(steps) skip
#define new_token(id) skip
#define record_token(id) skip
#define revoke(id) skip
#define receive_token(id, number) skip
#define use_token(id) skip
#define confirm_token(id) skip
#define clear_token(id) skip
#endif
