/** The base class of adapters for an external client, one that the application created. They never open, modify or close that client. */

import {
  type ChannelListener,
  ClientError,
  type ClientWarning,
  type ConnectionListener,
  closedError,
  type RedisClient,
  type WakeKind,
} from '../../client.js'
import { toClientError } from '../library-errors.js'
import { addSharedListener, type EventEmitterLike } from './shared-listeners.js'

/** Returns a warning if the library's key prefix option, named `option`, is set. */
export function keyPrefixWarning(library: string, option: string, prefix: string | undefined): ClientWarning[] {
  if (!prefix) return []
  const message = `The ${library} client has ${option} ${JSON.stringify(prefix)}, which changes lock names. Use halocksmith's prefix option instead`
  return [{ code: 'KEY_PREFIX', message }]
}

export abstract class ExternalClient implements RedisClient {
  abstract readonly library: string
  abstract readonly isUp: boolean
  readonly wake: WakeKind = 'publish'
  readonly warnings: readonly ClientWarning[] = []
  readonly keyPrefix: string | undefined
  /** The last error that the library reported since the connection was lost. */
  protected lastLibraryError: unknown
  /** Whether the client has ever started connecting. Most libraries connect automatically. */
  protected wasOpen = true
  protected closed = false
  private readonly listeners = new Set<ConnectionListener>()
  private readonly cleanups: (() => void)[] = []

  /**
   * @param emitter the source of the client's events, if it has any
   * @param keyPrefix the library's key prefix option: a string, a Buffer or undefined
   */
  constructor(
    private readonly emitter?: EventEmitterLike,
    keyPrefix?: unknown,
  ) {
    this.keyPrefix = keyPrefix ? String(keyPrefix) : undefined
  }

  get lastError(): ClientError | undefined {
    return this.isUp ? undefined : this.downReason
  }

  abstract command(args: readonly string[], key?: string): Promise<unknown>
  abstract reconnect(key?: string): void
  abstract subscribe(channel: string, listener: ChannelListener): Promise<() => Promise<void>>
  /** Whether the library is connected or will connect automatically. */
  protected abstract get isOpen(): boolean

  /** Whether the application has closed the client, or the library has stopped reconnecting. */
  protected get hasEnded(): boolean {
    return this.wasOpen && !this.isOpen
  }

  /** Connecting is left to the application. If the client will not connect automatically, reports the reason to the listeners. */
  connect(): void {
    if (!this.isOpen) this.emitDown()
  }

  watch(listener: ConnectionListener): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  /** Does nothing: the application decides whether its connection keeps the process alive. */
  keepProcessAlive(): void {}

  async close(): Promise<void> {
    this.closed = true
    this.listeners.clear()
    for (const cleanup of this.cleanups.splice(0)) cleanup()
  }

  /** Listens to an event of the external client until {@link close} is called. */
  protected listen(event: string, listener: (...args: never[]) => void): void {
    if (this.emitter !== undefined) this.cleanups.push(addSharedListener(this.emitter, event, listener))
  }

  protected get downReason(): ClientError {
    if (this.closed) return closedError()
    const cause = this.lastLibraryError === undefined ? undefined : toClientError(this.lastLibraryError)
    const endReason = cause ? `the client stopped reconnecting: ${cause.message}` : 'the client was closed by the application'
    if (this.hasEnded) return new ClientError('CLOSED', endReason)
    const advice = this.isOpen ? '' : '. This library does not connect automatically: call its connect() method'
    return cause ?? new ClientError('CONNECTION', `the client is not connected${advice}`)
  }

  protected emitUp(): void {
    if (!this.isUp) return
    this.lastLibraryError = undefined
    for (const listener of this.listeners) listener.up()
  }

  protected emitDown(reason = this.downReason): void {
    for (const listener of this.listeners) listener.down(reason)
  }

  protected translateError(error: unknown): ClientError {
    const clientError = toClientError(error)
    // Libraries report "closed" in many ways. Only the client's state shows whether it is closed permanently.
    return clientError.code === 'CONNECTION' && this.downReason.code === 'CLOSED' ? this.downReason : clientError
  }

  /** The rejection handler of all commands, shared to avoid a closure per command. */
  protected readonly rethrow = (error: unknown): never => {
    throw this.translateError(error)
  }
}
