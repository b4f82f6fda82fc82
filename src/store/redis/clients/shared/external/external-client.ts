/** The base of all adapters to a client that the caller has made. They use the client and listen to it, but never open, change or close it. */

import {
  type ChannelListener,
  ClientError,
  type ClientWarning,
  type ConnectionListener,
  type RedisClient,
  type WakeKind,
} from '../../client.js'
import { toClientError } from '../library-errors.js'
import { addSharedListener, type EventEmitterLike } from './shared-listeners.js'

/** @param set the beginning of the warning, such as `the ioredis client has keyPrefix` */
export function keyPrefixWarning(set: string, prefix: string | undefined): ClientWarning[] {
  if (!prefix) return []
  const message = `${set} ${JSON.stringify(prefix)}, which changes the names of locks: use our prefix option instead`
  return [{ code: 'KEY_PREFIX', message }]
}

export abstract class ExternalClient implements RedisClient {
  abstract readonly library: string
  abstract readonly isUp: boolean
  readonly wake: WakeKind = 'publish'
  readonly warnings: readonly ClientWarning[] = []
  readonly keyPrefix: string | undefined
  /** The last error that the library has reported since the connection was lost. */
  protected lastLibraryError: unknown
  /** Whether the client was ever told to connect. Most libraries connect by themselves. */
  protected wasOpen = true
  protected closed = false
  private readonly watchers = new Set<ConnectionListener>()
  private readonly unlisten: (() => void)[] = []

  /**
   * @param emitter emits the client's events. Undefined: it has none
   * @param keyPrefix the library's option of this name: a text, bytes or nothing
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
  /** Whether the library is connected, or will connect by itself. */
  protected abstract get isOpen(): boolean

  /** Whether the caller has closed the client, or the library has given up connecting. */
  protected get hasEnded(): boolean {
    return this.wasOpen && !this.isOpen
  }

  /** Does not connect, because that is up to the caller. If the client will not connect by itself, tells the watchers why. */
  connect(): void {
    if (!this.isOpen) this.emitDown()
  }

  watch(listener: ConnectionListener): () => void {
    this.watchers.add(listener)
    return () => void this.watchers.delete(listener)
  }

  /** Does nothing: the caller has decided whether the connection keeps the process alive. */
  keepProcessAlive(): void {}

  async close(): Promise<void> {
    this.closed = true
    this.watchers.clear()
    for (const end of this.unlisten.splice(0)) end()
  }

  /** Listens to the caller's client, until `close`. */
  protected listen(event: string, listener: (...args: never[]) => void): void {
    if (this.emitter !== undefined) this.unlisten.push(addSharedListener(this.emitter, event, listener))
  }

  /** Why the client is not up. */
  protected get downReason(): ClientError {
    if (this.closed) return new ClientError('CLOSED', 'the client was closed')
    const cause = this.lastLibraryError === undefined ? undefined : toClientError(this.lastLibraryError)
    if (this.hasEnded)
      return new ClientError('CLOSED', cause ? `the client gave up: ${cause.message}` : 'the client was closed by its owner')
    const advice = this.isOpen ? '' : ': call its connect(), which this library leaves to its owner'
    return cause ?? new ClientError('CONNECTION', `the client is not connected${advice}`)
  }

  protected emitUp(): void {
    if (!this.isUp) return
    this.lastLibraryError = undefined
    for (const watcher of this.watchers) watcher.up()
  }

  protected emitDown(reason = this.downReason): void {
    for (const watcher of this.watchers) watcher.down(reason)
  }

  /** Turns the error of a command into ours. */
  protected translateError(error: unknown): ClientError {
    const plain = toClientError(error)
    // Libraries say "closed" in many ways. The client's state tells whether it is closed for good.
    return plain.code === 'CONNECTION' && this.downReason.code === 'CLOSED' ? this.downReason : plain
  }

  /** The handler for failures of all commands, made only once. */
  protected readonly rethrow = (error: unknown): never => {
    throw this.translateError(error)
  }
}
