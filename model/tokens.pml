/*
 * Fencing tokens, and a resource that rejects a write whose token is smaller than one it has seen.
 */
#if FENCE
byte micros = 1;              /* the server's clock in microseconds, which advances between any two grants */
byte last_token;              /* the last token known to the server */
byte token[CLAIMS];           /* the holder's token */
bool token_is_time[CLAIMS];          /* the token equaled the server's time, so the process may increment it locally */
byte max_seen_token;                    /* the largest token that the resource has seen */
byte delayed_token;              /* the token of a process that paused between its check and its write; 0: none */

/* Ghost variables for the property: the true order of holders, independent of their tokens. */
byte last_sequence;
byte sequence[CLAIMS];
byte written_sequence;
byte delayed_sequence;

#define WITHIN_TOKEN_BOUND (last_sequence < TOKENS)

/* includes/state.lua, next_token */
inline new_token(id) {
#ifdef TOKEN_IS_TIME
  last_token = micros;
#else
  last_token = (last_token + 1 > micros -> last_token + 1 : micros);
#endif
  token_is_time[id] = last_token == micros;
  micros++;
  token[id] = last_token;
  last_sequence++;
  sequence[id] = last_sequence
}

/* includes/state.lua, record_token: renewals and releases report the last used token to the server. */
inline record_token(id) {
#ifdef NO_TOKEN_REPORT
  skip
#else
  last_token = (token[id] > last_token -> token[id] : last_token)
#endif
}

/* Hands the lock off to the next claim in the same process, under the same id and lease: lease/shared-grant.ts. */
inline hand_off(id) {
#ifdef HANDOFF_SAME_TOKEN
  skip;
#elif defined(HANDOFF_TOO_FAST)
  token[id] = token[id] + 2;
#else
  token[id]++;
#endif
  micros++;
  last_sequence++;
  sequence[id] = last_sequence
}

inline clear_token(id) {
  token[id] = 0;
  token_is_time[id] = false;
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
#define new_token(id) skip
#define record_token(id) skip
#define clear_token(id) skip
#endif
