/** The type of a node-redis 4, 5 or 6 client, and helpers for its adapters. */

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { withNativeTimers } from '../../../../util/time/with-native-timers.js'
import { TCP_KEEP_ALIVE_MS } from '../shared/connection/response-watchdog.js'

/** The members that client, sentinel and cluster objects have in common. */
export interface NodeRedisBase<Self> {
  readonly isOpen: boolean
  /** Since version 5, a client is a view of this underlying client, which emits the events. */
  readonly _self?: Self
  /** Since version 6: a string or a Buffer. `sendCommand` does not add the prefix. */
  readonly _keyPrefix?: unknown
  on(event: string | symbol, listener: (...args: never[]) => void): unknown
  listenerCount(event: string | symbol): number
  removeListener(event: string, listener: (...args: never[]) => void): unknown
}

/** The subset of a node-redis client that the adapters use. The package's own types differ between versions. */
export interface NodeRedisClient extends NodeRedisBase<NodeRedisClient> {
  readonly isReady: boolean
  /** Since version 4.7. It is never called, but shows that the library sends its name on each connection, as it has since a late 4.6. */
  readonly hExpire?: unknown
  readonly options?: NodeRedisOptions
  /** Since version 5. */
  readonly destroy?: unknown
  sendCommand(args: readonly string[], options?: object): Promise<unknown>
}

/** The options of `createClient` that halocksmith reads. All others are passed through. */
export interface NodeRedisOptions {
  readonly username?: string
  readonly password?: string
  readonly database?: number
  readonly RESP?: number
  readonly socket?: NodeRedisSocketOptions
  readonly [other: string]: unknown
}

export interface NodeRedisSocketOptions {
  readonly host?: string
  readonly port?: number
  readonly path?: string
  readonly connectTimeout?: number
  readonly reconnectStrategy?: false | number | ((retries: number, cause: Error) => false | number | Error)
  readonly [other: string]: unknown
}

/** Version 4 reads the delay from the first option, later versions from the second. */
export const TCP_KEEP_ALIVE_OPTIONS = Object.freeze({ keepAlive: TCP_KEEP_ALIVE_MS, keepAliveInitialDelay: TCP_KEEP_ALIVE_MS })

/** The diagnostics channel on which the library reports each command. */
const COMMAND_CHANNEL = 'tracing:node-redis:command:start'

/** Overrides the application's default command options: version 6's timeout (its timer costs more than a command), type mapping, signal. */
export const COMMAND_OPTIONS = Object.freeze({ timeout: 0, typeMapping: Object.freeze({}), abortSignal: undefined, asap: false })

/**
 * Returns the database of a client's connection according to the library. Version 5.12 and later expose it only on a diagnostics channel,
 * when a command is sent. For earlier versions, returns the database in the options.
 */
export function getSelectedDatabase(client: NodeRedisClient, sender: Pick<NodeRedisClient, 'sendCommand'> = client): number | undefined {
  let selected = client.options?.database
  const onPublish = (message: unknown): void => {
    selected = (message as { readonly database?: number }).database
  }
  subscribe(COMMAND_CHANNEL, onPublish)
  try {
    withNativeTimers(() => sender.sendCommand(['EVAL', 'return 1', '0'], COMMAND_OPTIONS)).catch(() => {})
  } finally {
    unsubscribe(COMMAND_CHANNEL, onPublish)
  }
  return selected
}

/** Returns the options with which the built-in transport reaches the client's server. They have the same format. */
export function getSettings({ options }: NodeRedisClient): NodeRedisOptions {
  if (options?.socket?.socket !== undefined) throw new Error('the client uses a socket that it was given. Set its host and port instead')
  return { ...options, commandsQueueMaxLength: undefined, socket: { ...options?.socket, ...TCP_KEEP_ALIVE_OPTIONS } }
}

/**
 * Since version 5, every client is a view that shares the listener table of the underlying client. Removing the last listener gives the
 * view a separate table, which is never read. One permanent listener for this unused event prevents that.
 */
const PLACEHOLDER_EVENT = Symbol('halocksmith')

/** Returns the object that emits a client's events. */
export function getEmitter<Client extends NodeRedisBase<Client>>(client: Client): Client {
  const emitter = client._self ?? client
  if (emitter !== client && emitter.listenerCount(PLACEHOLDER_EVENT) === 0) emitter.on(PLACEHOLDER_EVENT, () => {})
  return emitter
}
