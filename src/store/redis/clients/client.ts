/**
 * The interface between the Redis store and a client library. Each library has a folder beside this file, with adapters that implement
 * {@link RedisClient}. They extend classes in `common/`: `CallerServer` for a caller's client of one server, and `CallerCluster` for one of
 * a Cluster. `own/` has the connections that halocksmith opens itself. Nothing outside of `clients/` knows a library's types.
 */

/** Hears about the connection for commands. */
export interface ConnectionListener {
  /** Commands can be sent from now on. */
  up(): void
  /** The connection was lost, or an attempt to connect has failed. Called once for each failed attempt. */
  down(error: Error): void
}

/** Hears the messages on a channel. Its functions must not throw, because a library may call them from its parser. */
export interface ChannelListener {
  /** A message, as published. */
  message(payload: string): void
  /** The subscription was lost, and is there again. Messages in between were missed. */
  restored(): void
}

/**
 * How a script can wake a waiting claim of this client:
 *
 * - `publish`: by `PUBLISH`
 * - `spublish`: on a Cluster, also by `SPUBLISH`, which concerns one node only
 * - `none`: not at all, so that waiting claims poll
 */
export type WakeKind = 'publish' | 'spublish' | 'none'

/** Something about a caller's client that an operator should know. */
export interface ClientWarning {
  /** Which warning it is. The codes don't change. */
  readonly code: 'KEY_PREFIX' | 'FAILOVER_DETECTOR'
  /** The text of the warning. */
  readonly message: string
}

/** Sends one command to one node. */
export type NodeCommand = (args: readonly string[]) => Promise<unknown>

/** A client of one Redis server or one Cluster. */
export interface RedisClient {
  /** The library's name, for texts: 'node-redis', 'ioredis', 'legacy', … */
  readonly library: string
  /** How a waiting claim can be woken. */
  readonly wake: WakeKind
  /** Whether names are on several nodes, so that a call must not have keys of two names. Absent: false. */
  readonly isCluster?: boolean
  /**
   * Whether there is a proxy that may spread names over several servers, by the first key of a call, and does not say so. Known when the
   * client is up. Absent: false.
   */
  readonly isShardingProxy?: boolean
  /** Whether the next connection may lead to another server, because the client follows the primary. Absent: false. */
  readonly followsPrimary?: boolean
  /**
   * The prefix that the library puts before each key of the caller's commands, if such an option is set. Some libraries do that in
   * `command` too. Absent: none.
   */
  readonly keyPrefix?: string | undefined
  /**
   * Whether the adapter will check its connection for messages after the next command. If a message arrives at once, that is enough, and
   * saves a question to the server. So the command may publish one. Absent: false.
   */
  readonly wantsHeartbeat?: boolean
  /** Warnings about the client. Known when the adapter is made, and usually empty. */
  readonly warnings: readonly ClientWarning[]
  /** Whether a command would be sent at once. False while connecting and while the connection is lost. */
  readonly isUp: boolean
  /** Why the client is not up, with the address if that is known. Undefined: it is up. */
  readonly lastError?: ClientError | undefined
  /** Loads the client library. Resolves when that is done, and never rejects. Undefined: there is nothing to load. */
  load?(): Promise<void> | undefined
  /**
   * Begins to connect, if the adapter does that itself. If it is up to the caller, who has not done it or has closed the client, tells the
   * watchers so by `down`. In every other state it does nothing.
   */
  connect(): void
  /**
   * Replaces the connections that this adapter has opened, because they don't answer any more. Unanswered commands reject. Never affects
   * the caller's own connection. An adapter that notices dead connections by itself need not do anything.
   *
   * @param key on a Cluster: replace only the connections to the node with this key
   */
  reconnect(key?: string): void
  /**
   * The server has shown that it is no primary any more. An adapter that can find the primary should look for it. Otherwise it can connect
   * anew, because the address may lead to the primary now.
   *
   * @param replyCode the server's error: `READONLY`, `MASTERDOWN`, `NOREPLICAS` or `LOADING`. Absent: not known
   * @param key the hash that the server has refused to change, if there was one
   */
  refreshTopology?(replyCode?: string, key?: string): void
  /**
   * From now on, carries out scripts, `SCAN` and `TYPE` in one database: that of the caller's connection at the first command. It stays the
   * same if the caller selects another one later, and after a lost connection. Absent: the adapter has its own connection, or the caller
   * can't select a database.
   *
   * @param script the text of the script that will be called by its hash. An adapter that changes scripts can tell the new hash from it
   */
  pinDatabase?(script?: string): void
  /**
   * Sends a command and resolves to the raw reply: a text, `null`, a number, or a list of these. Numbers may be texts, if the caller has
   * configured the library so. A list may contain lists, but no deeper ones, because redis 0.7 can't read them.
   *
   * It has no time limit, because the store has one timer for all requests. While the client is not up, it rejects at once.
   *
   * @param args the command's name and its arguments
   * @param key on a Cluster: send the command to the node with this key. Default: any node
   * @throws ClientError for all failures. It never contains the arguments, which may be secret
   */
  command(args: readonly string[], key?: string): Promise<unknown>
  /** Sends a command at once, because the process ends. Nobody waits for the answer. Absent: `command` is fast enough. */
  sendOnExit?(args: readonly string[], key?: string): void
  /** Whether `commandLast` uses the connection for messages, which must then be open before a lock is held. Absent: false. */
  readonly exitUsesSubscriber?: boolean
  /** On a Cluster: a function for each primary that sends it commands, to look at all keys. */
  primaries?(): readonly NodeCommand[] | Promise<readonly NodeCommand[]>
  /**
   * Subscribes to a channel. Resolves when the server has confirmed, to a function that ends the subscription. After a lost connection, the
   * adapter subscribes again by itself.
   *
   * It must use a connection of its own, and not the caller's: a server ends a connection with a subscription if 32 MB of replies wait to
   * be read there.
   *
   * @throws ClientError the server refuses, or can't be reached at the first attempt, or `wake` is `none`
   */
  subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>>
  /** If `wake` is `spublish`: the same for a sharded channel, on the node with the slot of that channel. */
  subscribeSharded?(channel: string, listener: ChannelListener): Promise<() => Promise<void>>
  /** Adds a listener for the state of the connection for commands. Returns a function that removes it. */
  watch(listener: ConnectionListener): () => void
  /**
   * Sets whether the connection for commands keeps the process alive, also while it is being made and between two attempts. Default: it
   * does not. Has no effect on a caller's connection.
   */
  keepProcessAlive(active: boolean): void
  /** Ends all subscriptions, and closes the connections that this adapter has opened, and no other. Removes all listeners that it has added. */
  close(): Promise<void>
}

/**
 * Why a command failed.
 *
 * - `CONNECTION`: it was not sent, or the connection was lost before the reply
 * - `REPLY`: the server has answered with an error. `replyCode` has its first word (`NOSCRIPT`, `LOADING`, `OOM`, …)
 * - `CLOSED`: the client was closed, and no command will succeed any more
 */
export type ClientErrorCode = 'CONNECTION' | 'REPLY' | 'CLOSED'

/** The error of a failed command. Its message is the library's text, and never contains a command's arguments. */
export class ClientError extends Error {
  override readonly name = 'ClientError'
  constructor(
    readonly code: ClientErrorCode,
    message: string,
    /** The first word of the server's error reply, in capitals. Empty: there was no reply. */
    readonly replyCode = '',
  ) {
    super(message)
  }
}

/** Makes a {@link ClientError} from a server's error text, such as `NOSCRIPT No matching script.` */
export function replyError(text: string): ClientError {
  // The code is the first word in capitals. GLIDE puts a colon behind it.
  const code = /^([A-Z][A-Z0-9_]*)\b/.exec(text)?.[1] ?? 'ERR'
  // The error for an unknown command repeats its arguments, which are passwords for HELLO and AUTH.
  return new ClientError('REPLY', text.replace(/, with args beginning with:.*$/s, ''), code)
}
