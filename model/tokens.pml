/*
 * Fencing tokens, and a resource that refuses a write with a smaller one than it has seen.
 */
#if FENCE
byte micros = 1;              /* the server's clock in microseconds: it moves on between any two grants */
byte last_token;              /* what the server remembers */
byte token[CLAIMS];           /* the holder's */
bool timely[CLAIMS];          /* it was the server's time, so that the process may count on from it */
byte seen;                    /* the largest token that the resource has seen */
byte late_token;              /* of a process that was stopped between looking at its lock and writing; 0: there is none */

/* What the property is about: who came after whom, whatever the tokens say. */
byte turns;
byte turn[CLAIMS];
byte written;
byte late_turn;

#define MAY_GO_ON (turns < TOKENS)

/* includes/state.lua, next_token */
inline new_token(id) {
#ifdef TOKEN_IS_TIME
  last_token = micros;
#else
  last_token = (last_token + 1 > micros -> last_token + 1 : micros);
#endif
  timely[id] = last_token == micros;
  micros++;
  token[id] = last_token;
  turns++;
  turn[id] = turns
}

/* includes/state.lua, record_token: at a renewal and at the release the server is told which token was used last. */
inline note_token(id) {
#ifdef FORGET_LAST_TOKEN
  skip
#else
  last_token = (token[id] > last_token -> token[id] : last_token)
#endif
}

/* The next claim of the same process has the lock now, under the same id and lease: lease/shared-grant.ts. */
inline hand_over(id) {
#ifdef HAND_OVER_SAME_TOKEN
  skip;
#elif defined(HAND_OVER_TOO_FAST)
  token[id] = token[id] + 2;
#else
  token[id]++;
#endif
  micros++;
  turns++;
  turn[id] = turns
}

inline forget_token(id) {
  token[id] = 0;
  timely[id] = false;
  turn[id] = 0
}

inline write(with_token, whose_turn) {
  if
  :: with_token >= seen ->
    assert(whose_turn >= written); /* a stale write is never accepted */
    seen = with_token;
    written = whose_turn
  :: else -> REACHED("a stale write is refused")
  fi
}
#else
#define MAY_GO_ON true
#define new_token(id) skip
#define note_token(id) skip
#define forget_token(id) skip
#endif
