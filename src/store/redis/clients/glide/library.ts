/** The type of a Valkey GLIDE client, and helpers for the GLIDE adapters: duplicating a client, translating errors, flushing at exit. */

import { readSync } from 'node:fs'
import { ClientError, replyError } from '../client.js'
import type { EventEmitterLike } from '../shared/external/shared-listeners.js'
import { toClientError } from '../shared/library-errors.js'

/** The subset of `GlideClient` and `GlideClusterClient` that the adapters use. */
export interface GlideClient {
  /** Undocumented: whether the client is closed, and its options. */
  readonly isClosed?: boolean
  readonly config?: GlideOptions
  /** Undocumented: the pipe to GLIDE's native thread, and the method that flushes buffered commands to it. */
  readonly socket?: EventEmitterLike & { unref?(): unknown; readonly _handle?: { readonly fd?: number } | null }
  writeBufferedRequestsToSocket?(): void
  readonly constructor: { createClient(options: GlideOptions): Promise<GlideClient> }
  customCommand(args: readonly string[], options?: GlideCommandOptions): Promise<unknown>
  /** Only cluster clients have this method, `ssubscribe` and `sunsubscribe`. */
  readonly invokeScriptWithRoute?: unknown
  subscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  unsubscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  ssubscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  sunsubscribe(channels: readonly string[], timeoutMs: number): Promise<unknown>
  updateConnectionPassword(password: string | null, immediateAuth?: boolean): Promise<unknown>
  close(): void
}

/** The options of `createClient` that halocksmith reads. */
export interface GlideOptions {
  readonly requestTimeout?: number
  readonly [other: string]: unknown
}

export interface GlideCommandOptions {
  readonly decoder?: number
  readonly route?: unknown
}

/** The value of GLIDE's `ProtocolVersion.RESP3`. */
const RESP3 = 0
/** The value of GLIDE's `Decoder.Bytes`. The string decoder loses a whole reply if a single name in it is not valid UTF-8. */
export const BYTES_DECODER = 0

/** The password that the application has last set on a client, and the duplicates that need the next one. */
const rotations = new WeakMap<GlideClient, { password?: string | null; duplicates: GlideClient[] }>()

/** Wraps the client's `updateConnectionPassword()`, because GLIDE neither exposes the new password nor reports the call. */
export function followPassword(external: GlideClient): void {
  if (rotations.has(external)) return
  rotations.set(external, { duplicates: [] })
  const update = external.updateConnectionPassword
  external.updateConnectionPassword = async (password, immediateAuth) => {
    const reply = await update.call(external, password, immediateAuth)
    const duplicates = rotations.get(external)?.duplicates ?? []
    rotations.set(external, { password, duplicates })
    await Promise.allSettled(duplicates.map((duplicate) => duplicate.updateConnectionPassword(password, immediateAuth)))
    return reply
  }
}

/** Creates a client with the external client's options. It connects lazily: a failing connect in `createClient` cannot be canceled. */
export async function duplicateClient(external: GlideClient, options: GlideOptions): Promise<GlideClient> {
  const password = rotations.get(external)?.password
  const client = await external.constructor.createClient({
    ...external.config,
    ...(password !== undefined && { credentials: { ...Object(external.config?.credentials), password: password ?? '' } }),
    lazyConnect: true,
    protocol: RESP3,
    // With the string decoder, a foreign message that is not valid UTF-8 would crash the process.
    defaultDecoder: BYTES_DECODER,
    readFrom: 'primary',
    readOnly: undefined,
    clientSideCache: undefined,
    clientCircuitBreaker: undefined,
    pubsubSubscriptions: undefined,
    ...options,
  })
  const rotation = rotations.get(external)
  if (rotation !== undefined) rotation.duplicates = [...rotation.duplicates.filter(({ isClosed }) => !isClosed), client]
  // The application's connection determines how long the process lives.
  client.socket?.unref?.()
  return client
}

/** Whether the server replies to a command. An error reply counts too. */
export function isResponding(client: GlideClient, args: readonly string[], options?: GlideCommandOptions): Promise<boolean> {
  return client.customCommand(args, options).then(
    () => true,
    (error) => translateGlideError(error).code === 'REPLY',
  )
}

/** Maps GLIDE's error names back to Redis error codes. */
const REPLY_CODES: Readonly<Record<string, string>> = {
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
const SERVER_ERROR_PREFIX = /^An error was signalled by the server: - (\w+): /

export function translateGlideError(error: unknown): ClientError {
  if (error instanceof ClientError) return error
  const { name, message } = error as Error
  if (name === 'TimeoutError') return new ClientError('CONNECTION', "no response within the client's requestTimeout")
  // GLIDE embeds an authentication failure in the message of its connection error.
  const [authFailure] = /\b(?:NOAUTH|WRONGPASS)\b.*/.exec(message) ?? []
  if (authFailure !== undefined) return replyError(authFailure)
  const match = SERVER_ERROR_PREFIX.exec(message)
  if (match === null) return toClientError(error)
  const [prefix, kind = ''] = match
  return replyError(`${REPLY_CODES[kind] ?? kind} ${message.slice(prefix.length)}`)
}

/** The maximum number of polls for replies, one per millisecond. This bounds the delay of the exit. */
const MAX_POLLS = 500
/** After this many consecutive polls without a further reply, no more are expected. The first reply may belong to an earlier command. */
const MAX_IDLE_POLLS = 10

/**
 * Delays process exit until GLIDE has sent the final commands: it sends them from a native thread, which ends with the process. Only a
 * reply proves that a command was sent, so this blocks until replies have arrived and then stopped, and discards them.
 */
export function drainRepliesSync({ socket }: GlideClient): void {
  const fd = socket?._handle?.fd
  // On Windows the handle has no file descriptor, but GLIDE does not run there anyway.
  if (fd === undefined || fd < 0) return
  const buffer = Buffer.allocUnsafe(65_536)
  const sleepCell = new Int32Array(new SharedArrayBuffer(4))
  let idlePolls = Number.NEGATIVE_INFINITY
  for (let poll = 0; poll < MAX_POLLS && idlePolls < MAX_IDLE_POLLS; poll++) {
    Atomics.wait(sleepCell, 0, 0, 1)
    try {
      if (readSync(fd, buffer) === 0) return
      idlePolls = 0
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return
      idlePolls += 1
    }
  }
}
