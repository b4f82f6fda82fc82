/** The parts of a Valkey GLIDE client that are used here, and its errors. */

import { ClientError, replyError } from '../client.js'
import { toClientError } from '../shared/library-errors.js'

/** The part of a `GlideClient` or `GlideClusterClient` that is used here. */
export interface GlideClient {
  /** Not documented: whether the client was closed, and its options. */
  readonly isClosed?: boolean
  readonly config?: GlideOptions
  /** Not documented: the pipe to GLIDE's thread, and a method that writes waiting commands to it. */
  readonly socket?: { unref?(): unknown; readonly _handle?: { readonly fd?: number } | null }
  writeBufferedRequestsToSocket?(): void
  readonly constructor: { createClient(options: GlideOptions): Promise<GlideClient> }
  customCommand(args: readonly string[], options?: GlideCommandOptions): Promise<unknown>
  /** Only clients of a Cluster have this method and the two for sharded channels. */
  readonly invokeScriptWithRoute?: unknown
  subscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  unsubscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  ssubscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  sunsubscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  close(): void
}

/** The options of `createClient` that matter here. */
export interface GlideOptions {
  readonly requestTimeout?: number
  readonly [other: string]: unknown
}

export interface GlideCommandOptions {
  readonly decoder?: number
  readonly route?: unknown
}

/** GLIDE's number for this protocol. */
const RESP3 = 0
/** GLIDE's number for replies as bytes. Its own conversion to text loses a whole reply if a single name in it is no valid text. */
export const BYTES_DECODER = 0

/**
 * Makes another client like the caller's. It connects only at its first command, because nobody could stop a client that fails to connect
 * while it is made.
 */
export async function duplicateClient(owner: GlideClient, options: GlideOptions): Promise<GlideClient> {
  const client = await owner.constructor.createClient({
    ...owner.config,
    lazyConnect: true,
    protocol: RESP3,
    // With text, a message of somebody else that is no valid text would end the process.
    defaultDecoder: BYTES_DECODER,
    readFrom: 'primary',
    readOnly: undefined,
    clientSideCache: undefined,
    clientCircuitBreaker: undefined,
    pubsubSubscriptions: undefined,
    ...options,
  })
  // The caller's own connection decides how long the process lives.
  client.socket?.unref?.()
  return client
}

/** Whether the server answers a command. A refusal is an answer too. */
export function isResponding(client: GlideClient, args: readonly string[], options?: GlideCommandOptions): Promise<boolean> {
  return client.customCommand(args, options).then(
    () => true,
    (error) => translateGlideError(error).code === 'REPLY',
  )
}

/** GLIDE's names for some of the server's error codes. */
const CODES: Readonly<Record<string, string>> = {
  Ask: 'ASK',
  BusyLoadingError: 'LOADING',
  ClusterDown: 'CLUSTERDOWN',
  CrossSlot: 'CROSSSLOT',
  ExecAbortError: 'EXECABORT',
  MasterDown: 'MASTERDOWN',
  Moved: 'MOVED',
  NoScriptError: 'NOSCRIPT',
  NotBusy: 'NOTBUSY',
  PermissionDenied: 'NOPERM',
  ReadOnly: 'READONLY',
  ResponseError: 'ERR',
  TryAgain: 'TRYAGAIN',
}
const SIGNALLED = /^An error was signalled by the server: - (\w+): /

/** Turns an error of GLIDE into ours. */
export function translateGlideError(error: unknown): ClientError {
  if (error instanceof ClientError) return error
  const { name, message } = error as Error
  if (name === 'TimeoutError') return new ClientError('CONNECTION', "no answer within the client's requestTimeout")
  const known = SIGNALLED.exec(message)
  if (known === null) return toClientError(error)
  const [prefix, word = ''] = known
  return replyError(`${CODES[word] ?? word} ${message.slice(prefix.length)}`)
}
