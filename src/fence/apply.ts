/** Executes a fenced script on Redis: waits for the connection, handles the client's key prefix, and applies timeouts and retries. */

import { createHash } from 'node:crypto'
import { LockOptionError, LockUnavailableError } from '../api.js'
import { createView } from '../store/deprecated-names.js'
import { ClientError, type RedisClient } from '../store/redis/clients/index.js'
import { withTimeout } from '../util/async/timeout.js'
import { withProcessAlive } from '../util/process/keep-alive.js'
import { systemClock } from '../util/time/clock.js'
import { monotonicMs, setTimeout } from '../util/time/native-timers.js'
import { withAdapter } from './adapter-cache.js'
import { getFenceKey } from './keys.js'
import { wrapWithFence } from './script.js'

/** The result of `Fence.eval()`. `applied` is false if the script did not run, because a later holder has used one of its keys. */
export type FencedReply = { applied: true; reply: unknown } | { applied: false }

export interface FencedCall {
  readonly script: string
  /** Without the client's key prefix, as in the application's other commands. */
  readonly keys: readonly string[]
  readonly args: readonly string[]
  readonly token: number
  /** Whether the script allocates no memory, and may therefore run when the server is out of memory. Default: false. */
  readonly allowsOom?: boolean
  /** Whether the client library may resend the script after a lost reply. Default: false. */
  readonly isIdempotent?: boolean
}

type SendCommand = (command: readonly string[]) => Promise<unknown>

/** The timeout for connecting, for each reply, and for retries after `TRYAGAIN`. */
const TIMEOUT_MS = 10_000
const RETRY_DELAY_MS = 50

/** Caches, for each client, whether its library adds the key prefix to the keys of a script. */
const addsPrefixCache = new WeakMap<object, boolean>()

/** Rejects with a `LockUnavailableError` if the server is unreachable or does not reply, and with a `ClientError` on an error reply. */
export function applyFenced(client: object, { script, keys, args, token, allowsOom, isIdempotent }: FencedCall): Promise<FencedReply> {
  return withAdapter(client, async (adapter) => {
    await waitForConnection(adapter)

    const { keyPrefix: prefix = '' } = adapter
    const fullKeys = keys.map((key) => prefix + key)
    const [firstKey] = fullKeys as [string]
    const isPrefixAdded = prefix !== '' && (await addsPrefix(client, adapter, firstKey))
    const scriptKeys = [...fullKeys, ...fullKeys.map(getFenceKey)].map((key) => (isPrefixAdded ? key.slice(prefix.length) : key))

    const send: SendCommand = (command) => sendCommand(adapter, command, firstKey, !isIdempotent)
    const reply = await retryOnTryAgain(() =>
      evalScript(send, wrapWithFence(script, allowsOom), [String(scriptKeys.length), ...scriptKeys, String(token), ...args]),
    )
    if (!Array.isArray(reply)) throw new TypeError('The Redis client did not return the raw array reply of the fenced script')
    return Number(reply[0]) === 1 ? { applied: true, reply: reply[1] ?? null } : { applied: false }
  })
}

/** Redis Cluster replies `TRYAGAIN`, and writes nothing, while a slot migration has a key and its fence key on different nodes. */
async function retryOnTryAgain<T>(send: () => Promise<T>): Promise<T> {
  const deadlineMs = monotonicMs() + TIMEOUT_MS
  for (;;) {
    try {
      return await send()
    } catch (error) {
      if ((error as ClientError).replyCode !== 'TRYAGAIN' || monotonicMs() > deadlineMs) throw error
      await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS))
    }
  }
}

/**
 * Matches the error of hosted servers that do not support `EVALSHA`. An error from the application's script may also contain that word, but
 * is excluded by its `user_script:` marker, because the script must not run twice.
 */
const NO_EVALSHA = /^ERR (?!.*\buser_script:).*\bevalsha\b/i

/** Runs a script with `EVALSHA`, and falls back to `EVAL` if the server has not cached it. */
async function evalScript(send: SendCommand, source: string, args: readonly string[]): Promise<unknown> {
  const hash = createHash('sha1').update(source).digest('hex')
  try {
    return await send(['EVALSHA', hash, ...args])
  } catch (error) {
    const needsSource = (error as ClientError).replyCode === 'NOSCRIPT' || NO_EVALSHA.test((error as Error).message)
    if (!needsSource) throw error
    return send(['EVAL', source, ...args])
  }
}

/** Probes once per client whether script keys get the prefix. Libraries differ, and some even differ between ways to send one command. */
async function addsPrefix(client: object, adapter: RedisClient, key: string): Promise<boolean> {
  // If the prefix has bytes that are not valid UTF-8, decoding has replaced them with U+FFFD, and the real keys are unknown.
  if (adapter.keyPrefix?.includes('\uFFFD')) throw new LockOptionError('client', client, 'must have a key prefix that is valid UTF-8')

  const cached = addsPrefixCache.get(client)
  if (cached !== undefined) return cached
  const isPrefixAdded = (await sendCommand(adapter, ['EVAL', 'return KEYS[1]', '1', key], key)) !== key
  addsPrefixCache.set(client, isPrefixAdded)
  return isPrefixAdded
}

/** Resolves when the adapter can send commands. */
function waitForConnection(adapter: RedisClient): Promise<void> | undefined {
  if (adapter.isUp) return undefined
  let unwatch: (() => void) | undefined
  const up = new Promise<void>((resolve, reject) => {
    // A synchronous error means that the application has not opened the client or has closed it. A later one may be a failed attempt.
    let isSynchronous = true
    unwatch = adapter.watch({
      up: resolve,
      down: (error) => {
        if (isSynchronous || (error as ClientError).code === 'CLOSED') reject(error)
      },
    })
    adapter.connect()
    isSynchronous = false
  })

  return withDeadline(up, () => createView(adapter, 'client').lastError?.message ?? 'the client is not connected')
    .catch((error) => {
      const message = `Failed to send the fenced write: ${(error as Error).message}. Nothing was written. Check the Redis connection`
      throw new LockUnavailableError(message, { cause: error })
    })
    .finally(unwatch)
}

/** Sends a command with a timeout. Error replies are rethrown unchanged. */
function sendCommand(adapter: RedisClient, args: readonly string[], key: string, atMostOnce = false): Promise<unknown> {
  return withDeadline(adapter.command(args, key, atMostOnce), () => `no reply within ${TIMEOUT_MS} ms`).catch((error) => {
    if ((error as ClientError).code === 'REPLY') throw error
    const message = `Failed to confirm the fenced write: ${(error as Error).message}. It may have been applied. Check the Redis connection`
    throw new LockUnavailableError(message, { cause: error })
  })
}

function withDeadline<T>(promise: Promise<T>, getMessage: () => string): Promise<T> {
  return withProcessAlive(() => withTimeout(TIMEOUT_MS, systemClock, promise, () => new ClientError('CONNECTION', getMessage())))
}
