/*
 * Bootstrap of a quorum: how a process determines that all servers are new. It queries them one at a time, while other processes do the same or
 * already acquire locks, and a server may lose its data. quorum.pml treats this as one step. Here, a lease expires only when a quarantine ends.
 */

#define SERVERS 3
#define MAJORITY 2
#define PROCESSES 2

/* The total number of data losses. */
#ifndef DATA_LOSSES
#define DATA_LOSSES 0
#endif

#ifdef MAJORITY_IS_ALL
#define ALL MAJORITY
#else
#define ALL SERVERS
#endif

#define LINK(p, s) ((p) * SERVERS + (s))

/* --- the servers --- */

/* The identity of a server's data, which changes with each data loss. */
byte incarnation[SERVERS];
byte losses;
bit votes[SERVERS];
/* Per server, the peer list that it received before any of those peers voted: the incarnation of each blank server, or 0. */
byte peers[SERVERS * SERVERS];
/* Set when the server starts to vote because all servers were blank at the same time. */
bit isNew[SERVERS];
/* The process that holds the lock on the server, counted from 1. */
byte holder[SERVERS];

/* --- the processes --- */

/* The incarnation that the process found blank, or 0. */
byte observed[PROCESSES * SERVERS];
/* The process has sent the peer list to the server, and found its incarnation unchanged. */
bit notified[PROCESSES * SERVERS];
/* The process relies on the server's grant. */
bit trusts[PROCESSES * SERVERS];

bool mutualExclusion = true;
bool allVote = true;

hidden byte i;

#define SUM(a, p) ((a[LINK(p, 0)] > 0) + (a[LINK(p, 1)] > 0) + (a[LINK(p, 2)] > 0))
#define WON(p) (SUM(trusts, p) >= MAJORITY)
#ifdef NO_NOTIFICATION
#define MAY_BOOTSTRAP(p) (SUM(observed, p) >= ALL)
#else
#define MAY_BOOTSTRAP(p) (SUM(notified, p) >= ALL)
#endif
#ifdef IGNORE_INCARNATION
#define IS_INCARNATION(s, id) true
#else
#define IS_INCARNATION(s, id) (incarnation[s] == (id))
#endif
#define PEERS_MATCH(s, p) \
  (peers[(s) * SERVERS] == observed[LINK(p, 0)] && peers[(s) * SERVERS + 1] == observed[LINK(p, 1)] && peers[(s) * SERVERS + 2] == observed[LINK(p, 2)])
#ifdef OVERWRITE_PEERS
#define MAY_NOTIFY(s, p) true
#else
#define MAY_NOTIFY(s, p) (peers[(s) * SERVERS + (s)] == 0 || PEERS_MATCH(s, p))
#endif

/* The server has a voter record, or was notified that other servers are about to vote. */
#define IS_INFORMED(s) (votes[s] || peers[(s) * SERVERS + (s)] > 0)
#ifdef NOTIFY_TOO_FEW
#define MAJORITY_INFORMED true
#else
#define MAJORITY_INFORMED (IS_INFORMED(0) + IS_INFORMED(1) + IS_INFORMED(2) >= MAJORITY)
#endif

/* Server `other` is known to be new, and its peer list contains the current incarnation of server `s`. */
#define NEW_WITH(other, s) (isNew[other] && peers[(other) * SERVERS + (s)] == incarnation[s])

/* One process and one server. */
proctype link(byte p, s) {
  byte linkId = LINK(p, s);
  do
  :: d_step {
      !votes[s] && observed[linkId] != incarnation[s] ->
      printf("process %d finds server %d blank\n", p, s);
      observed[linkId] = incarnation[s];
      notified[LINK(p, 0)] = 0;
      notified[LINK(p, 1)] = 0;
      notified[LINK(p, 2)] = 0
    }
  :: d_step {
      SUM(observed, p) >= ALL && !votes[s] && !notified[linkId] && observed[linkId] > 0 && IS_INCARNATION(s, observed[linkId]) && MAY_NOTIFY(s, p) ->
      printf("process %d sends the list of blank servers to server %d\n", p, s);
      for (i : 0 .. SERVERS - 1) { peers[s * SERVERS + i] = observed[LINK(p, i)] }
      notified[linkId] = 1
    }
  :: d_step {
      MAY_BOOTSTRAP(p) && !votes[s] && observed[linkId] > 0 && IS_INCARNATION(s, observed[linkId]) ->
      printf("process %d admits server %d as a voter\n", p, s);
      isNew[s] = 1;
      votes[s] = 1
    }
  /* The quarantine ends: all leases that the server may have lost have expired. */
  :: d_step {
      MAJORITY_INFORMED && !votes[s] && peers[s * SERVERS + s] > 0 ->
      printf("server %d ends its quarantine and votes\n", s);
      trusts[LINK(0, s)] = 0;
      trusts[LINK(1, s)] = 0;
      votes[s] = 1
    }
  /* Before a quarantine ends, the reachable servers are notified. */
  :: d_step {
      !votes[s] && observed[linkId] == incarnation[s] && peers[s * SERVERS + s] == 0 && SUM(observed, p) >= MAJORITY ->
      printf("process %d notifies server %d that other servers are in quarantine\n", p, s);
      for (i : 0 .. SERVERS - 1) { peers[s * SERVERS + i] = observed[LINK(p, i)] }
      skip
    }
  :: d_step {
      !votes[s] && (NEW_WITH(0, s) || NEW_WITH(1, s) || NEW_WITH(2, s)) ->
      printf("process %d learns from another server that server %d is new\n", p, s);
      votes[s] = 1
    }
  :: d_step {
      votes[s] && holder[s] == 0 && !trusts[linkId] ->
      printf("server %d grants the lock to process %d\n", s, p);
      holder[s] = p + 1;
      trusts[linkId] = 1;
      mutualExclusion = !(WON(0) && WON(1));
      assert(mutualExclusion)
    }
  od
}

proctype server(byte s) {
  do
  :: d_step {
      losses < DATA_LOSSES ->
      printf("server %d loses its data\n", s);
      for (i : 0 .. SERVERS - 1) { peers[s * SERVERS + i] = 0 }
      losses++;
      incarnation[s]++;
      isNew[s] = 0;
      votes[s] = 0;
      holder[s] = 0
    }
  od
}

init {
  atomic {
    for (i : 0 .. SERVERS - 1) {
      incarnation[i] = 1;
      run server(i);
      run link(0, i);
      run link(1, i)
    }
  }
  do
  /* No other step is enabled. */
  :: timeout ->
    d_step {
      allVote = DATA_LOSSES > 0 || votes[0] && votes[1] && votes[2];
      assert(allVote)
    }
  od
}
