// @ts-check
/**
 * A minimal Redis client without reconnects, retries or command timeouts. Tests use it to inspect a server independently of the library.
 * Commands sent in the same tick are pipelined in one write.
 */
import { connect } from 'node:net'
import { encodeCommand, ReplyError, RespParser } from './resp.mjs'

/** @typedef {import('./resp.mjs').Reply} Reply */

const HOST = '127.0.0.1'
const CONNECT_TIMEOUT_MS = 5_000
const MESSAGE_KINDS = new Set(['message', 'pmessage', 'smessage'])

export class BareRedis {
  #socket
  #parser = new RespParser()
  /** @type {{ resolve: (reply: Reply) => void, reject: (error: Error) => void }[]} */
  #pending = []
  /** @type {Map<string, (payload: string, channel: string) => void>} */
  #listeners = new Map()
  /** @type {Error | undefined} */
  #closeReason
  /** @type {(reason: Error) => void} */
  #resolveClosed = () => {}

  /**
   * Resolves with the reason when either side closes the connection. Never rejects.
   *
   * @type {Promise<Error>}
   */
  closed = new Promise((resolve) => (this.#resolveClosed = resolve))

  /** @param {import('node:net').Socket} socket a connected socket; see `BareRedis.connect` */
  constructor(socket) {
    this.#socket = socket
    socket.setNoDelay(true)
    socket.on('data', (chunk) => this.#parser.push(chunk, this.#onFrame))
    socket.on('error', (error) => this.#end(error))
    socket.on('close', () => this.#end(new Error('the connection to Redis was closed')))
  }

  /**
   * @param {{ port: number, password?: string }} options
   * @returns {Promise<BareRedis>}
   * @throws Error if the server is unreachable; ReplyError if it rejects the password
   */
  static async connect({ port, password }) {
    const socket = connect({ port, host: HOST })
    const timer = setTimeout(
      () => socket.destroy(new Error(`connecting to port ${port} timed out after ${CONNECT_TIMEOUT_MS} ms`)),
      CONNECT_TIMEOUT_MS,
    )
    try {
      await new Promise((resolve, reject) => socket.once('connect', resolve).once('error', reject))
    } finally {
      clearTimeout(timer)
    }
    const redis = new BareRedis(socket)
    try {
      if (password !== undefined) await redis.command('AUTH', password)
      return redis
    } catch (error) {
      redis.close()
      throw error
    }
  }

  /**
   * Sends a command. Errors nested in an array reply are returned as values. The command must have exactly one reply; use `subscribe` for
   * subscriptions.
   *
   * @param {(string | number | Buffer)[]} args
   * @returns {Promise<Reply>}
   * @throws ReplyError for an error reply; Error if the connection closes before the reply arrives
   */
  command(...args) {
    if (this.#closeReason) return Promise.reject(this.#closeReason)
    this.#socket.cork()
    queueMicrotask(() => this.#socket.uncork())
    this.#socket.write(encodeCommand(args))
    return new Promise((resolve, reject) => this.#pending.push({ resolve, reject }))
  }

  /**
   * Resolves when the server confirms. Each channel has one listener. Without `HELLO 3`, a subscribed connection cannot run other commands.
   *
   * @param {string} channel the channel, or the pattern for `PSUBSCRIBE`
   * @param {(payload: string, channel: string) => void} listener
   * @param {'SUBSCRIBE' | 'PSUBSCRIBE' | 'SSUBSCRIBE'} [kind]
   */
  async subscribe(channel, listener, kind = 'SUBSCRIBE') {
    this.#listeners.set(channel, listener)
    await this.command(kind, channel)
  }

  /**
   * @param {string} channel
   * @param {'UNSUBSCRIBE' | 'PUNSUBSCRIBE' | 'SUNSUBSCRIBE'} [kind]
   */
  async unsubscribe(channel, kind = 'UNSUBSCRIBE') {
    await this.command(kind, channel)
    this.#listeners.delete(channel)
  }

  /** Closes the connection immediately and rejects pending commands. */
  close() {
    this.#end(new Error('this client was closed'))
    this.#socket.destroy()
  }

  /** @type {(value: Reply, kind: string) => void} */
  #onFrame = (value, kind) => {
    if ((kind === '*' || kind === '>') && Array.isArray(value) && MESSAGE_KINDS.has(value[0])) {
      // A pmessage contains the pattern, the channel and the payload, in that order.
      this.#listeners.get(value[1])?.(value.at(-1), value.at(-2))
      return
    }
    const request = this.#pending.shift()
    if (value instanceof ReplyError) request?.reject(value)
    else request?.resolve(value)
  }

  /** @param {Error} reason */
  #end(reason) {
    if (this.#closeReason) return
    this.#closeReason = reason
    for (const request of this.#pending.splice(0)) request.reject(reason)
    this.#resolveClosed(reason)
  }
}
