/** Sends a script with a token to Redis. */

import { createHash } from 'node:crypto'
import { LockOptionError, LockUnavailableError } from '../index.js'
import { createView } from '../store/deprecated-names.js'
import { ClientError, type RedisClient } from '../store/redis/clients/index.js'
import { clearTimeout, monotonicMs, setTimeout } from '../util/time/native-timers.js'
import { withAdapter } from './adapter-cache.js'
import { getFenceKey } from './keys.js'
import { wrapWithFence } from './script.js'

/** Whether a script ran, with the server's reply. It did not run if a later holder has used one of its keys. */
export type FencedReply = { applied: true; reply: unknown } | { applied: false }

export interface FencedCall {
  readonly script: string
  /** Without the client's key prefix, as in the caller's other commands. */
  readonly keys: readonly string[]
  readonly args: readonly string[]
  readonly token: number
  /** The script needs no memory, so it also runs when the server's memory is full. Default false. */
  readonly allowsOom?: boolean
}

/** How long to wait for a connection, and then for an answer. */
const PATIENCE_MS = 10_000
const TRY_EVERY_MS = 50

/** For each client, whether its library adds the key prefix to the keys of scripts. */
const prefixing = new WeakMap<object, boolean>()

/** @throws LockUnavailableError the server could not be reached or did not answer; or a ClientError with the server's refusal */
export function applyFenced(client: object, { script, keys, args, token, allowsOom: frees }: FencedCall): Promise<FencedReply> {
  return withAdapter(client, async (port) => {
    await connected(port)
    const { keyPrefix: prefix = '' } = port
    const full = keys.map((key) => prefix + key)
    const [first] = full as [string]
    const isAdded = prefix !== '' && (await addsPrefix(client, port, first))
    const names = [...full, ...full.map(getFenceKey)].map((key) => (isAdded ? key.slice(prefix.length) : key))
    const reply = await patiently(() =>
      run(port, wrapWithFence(script, frees), [String(names.length), ...names, String(token), ...args], first),
    )
    if (!Array.isArray(reply)) throw new TypeError('the client did not return the reply of the script')
    return Number(reply[0]) === 1 ? { applied: true, reply: reply[1] ?? null } : { applied: false }
  })
}

/** Repeats a call that a Cluster refuses with TRYAGAIN: while a slot moves, a key and its fence may be on two nodes. Nothing was changed then. */
async function patiently<T>(send: () => Promise<T>): Promise<T> {
  const untilMs = monotonicMs() + PATIENCE_MS
  for (;;) {
    try {
      return await send()
    } catch (error) {
      if ((error as ClientError).replyCode !== 'TRYAGAIN' || monotonicMs() > untilMs) throw error
      await new Promise((resolve) => setTimeout(resolve, TRY_EVERY_MS))
    }
  }
}

/**
 * The error of hosted servers that lack EVALSHA. Not that of a caller's script which uses the word: its error has `user_script:`, and it
 * must not run a second time.
 */
const NO_EVALSHA = /^ERR (?!.*\buser_script:).*\bevalsha\b/i

/** Runs a script by its hash, or by its text if the server does not know it yet. */
async function run(port: RedisClient, source: string, args: readonly string[], key: string): Promise<unknown> {
  const hash = createHash('sha1').update(source).digest('hex')
  try {
    return await ask(port, ['EVALSHA', hash, ...args], key)
  } catch (error) {
    if ((error as ClientError).replyCode !== 'NOSCRIPT' && !NO_EVALSHA.test((error as Error).message)) throw error
    return ask(port, ['EVAL', source, ...args], key)
  }
}

/** Finds out by a script, once for each client, because libraries differ, and some do so between two ways to send the same command. */
async function addsPrefix(client: object, port: RedisClient, key: string): Promise<boolean> {
  // U+FFFD stands for bytes that are no text.
  if (port.keyPrefix?.includes('\uFFFD')) throw new LockOptionError('client', client, 'has a key prefix that is not text')
  const present = prefixing.get(client)
  if (present !== undefined) return present
  const isAdded = (await ask(port, ['EVAL', 'return KEYS[1]', '1', key], key)) !== key
  prefixing.set(client, isAdded)
  return isAdded
}

/** Resolves when commands can be sent. */
function connected(port: RedisClient): Promise<void> | undefined {
  if (port.isUp) return undefined
  let unwatch: (() => void) | undefined
  const up = new Promise<void>((resolve, reject) => {
    // An error during this call means that the caller has not connected the client, or has closed it. A later one may be one failed attempt of many.
    let isOver = true
    unwatch = port.watch({
      up: resolve,
      down: (error) => {
        if (isOver || (error as ClientError).code === 'CLOSED') reject(error)
      },
    })
    port.connect()
    isOver = false
  })
  return within(up, () => createView(port, 'client').lastError?.message ?? 'the client is not connected')
    .catch((error) => {
      throw new LockUnavailableError(`nothing was sent: ${(error as Error).message}`, { cause: error })
    })
    .finally(unwatch)
}

/** Sends a command. The server's own errors are passed on as they are. */
function ask(port: RedisClient, args: readonly string[], key: string): Promise<unknown> {
  return within(port.command(args, key), () => `no answer within ${PATIENCE_MS} ms`).catch((error) => {
    if ((error as ClientError).code === 'REPLY') throw error
    throw new LockUnavailableError(`there is no answer, and the write may have been made: ${(error as Error).message}`, { cause: error })
  })
}

function within<T>(promise: Promise<T>, why: () => string): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(new ClientError('CONNECTION', why())), PATIENCE_MS)
    promise.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
