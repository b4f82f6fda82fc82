/** `fence()`: Redis writes that check a fencing token. Each is one script call, so the server compares the token and writes atomically. */

import { type HeldLock, LockOptionError } from '../api.js'
import { checkInteger, checkWellFormed, readOption } from '../checks.js'
import { checkClient } from './adapter-cache.js'
import { applyFenced, type FencedReply } from './apply.js'
import { hasNoWritesFlag } from './script.js'

/**
 * Redis writes that are rejected once a later holder of the lock has written or raised the same key. If a method resolves to `false`, it
 * changed nothing because a later holder exists: stop working.
 *
 * All methods reject with a `LockOptionError` if an argument is invalid; with a `LockUnavailableError` if Redis is unreachable or does not
 * reply, in which case the write may have been applied and can be retried; and with a `ClientError` (from `halocksmith/clients`) if Redis
 * replies with an error.
 */
export interface Fence {
  /**
   * Blocks earlier holders from writing to `key`, without changing its value. Call it before reading a value that you will write back, so
   * that an earlier holder cannot write in between. Resolves to `false` if a later holder has used the key.
   */
  raise(key: string): Promise<boolean>
  /** Runs `SET`, which also clears the key's TTL. Resolves to `false`, without writing, if a later holder has used the key. */
  set(key: string, value: string): Promise<boolean>
  /** Runs `HSET` for one field. Resolves to `false`, without writing, if a later holder has used the key. */
  hSet(key: string, field: string, value: string): Promise<boolean>
  /** Runs `DEL`. Earlier holders stay blocked for a week. Resolves to `false`, without deleting, if a later holder has used the key. */
  del(key: string): Promise<boolean>
  /**
   * Runs a Lua script unless a later holder has used any of `keys`, which must not be empty. The script receives `KEYS` and `ARGV` as with
   * `EVAL`, and an error does not roll back its earlier writes. Its first line may declare flags, as in `#!lua flags=allow-oom`, except
   * `no-writes`, because the fence itself is a write.
   */
  eval(script: string, keys: string[], args: string[]): Promise<FencedReply>
}

const RAISE = 'return 1'
const SET = "return redis.call('SET', KEYS[1], ARGV[1])"
const HSET = "return redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])"
const DEL = "return redis.call('DEL', KEYS[1])"

const NO_WRITES_REASON = 'must not declare the no-writes flag, because the fence has to write its token. Remove the flag'

/**
 * Creates a {@link Fence}, which writes to Redis with the fencing token of a lock. It does not check whether the lock is still held: a late
 * write is harmless until a later holder has used the key.
 *
 * @param lock a held lock, or its `fencingToken` in a process that works on behalf of the holder
 * @param client a Redis client of any library that `createLocksmith()` accepts. It is never closed
 * @throws {LockOptionError} if `lock` has no valid fencing token, or the client's library is not supported
 * @example
 * await locksmith.using('stock:7', async (lock) => {
 *   if (!(await fence(lock, redis).set('stock:7', '42'))) throw new Error('The lock was lost')
 * })
 */
export function fence(lock: HeldLock | number, client: unknown): Fence {
  const token = getToken(lock)
  checkClient(client)
  const write = async (script: string, params: Readonly<Record<string, unknown>>, allowsOom = false): Promise<boolean> => {
    const [key, ...args] = Object.entries(params).map(([option, value]) => checkString(option, value)) as [string, ...string[]]
    return (await applyFenced(client, { script, keys: [key], args, token, allowsOom, isIdempotent: true })).applied
  }
  return {
    raise: (key) => write(RAISE, { key }, true),
    set: (key, value) => write(SET, { key, value }),
    hSet: (key, field, value) => write(HSET, { key, field, value }),
    del: (key) => write(DEL, { key }, true),
    eval: async (script, keys, args) => {
      const call = { script: checkString('script', script), keys: checkStrings('keys', keys), args: checkStrings('args', args), token }
      if (call.keys.length === 0) throw new LockOptionError('keys', keys, 'must contain at least one key to fence')
      if (hasNoWritesFlag(call.script)) throw new LockOptionError('script', script, NO_WRITES_REASON)
      return applyFenced(client, call)
    },
  }
}

function getToken(lock: HeldLock | number): number {
  const isObject = typeof lock === 'object' && lock !== null
  if (!isObject) return checkInteger('lock', lock, 1, Number.MAX_SAFE_INTEGER, ', or a held lock')

  const token = readOption('lock', lock, () => lock.fencingToken)
  return checkInteger('lock.fencingToken', token, 1, Number.MAX_SAFE_INTEGER, '')
}

function checkString(option: string, value: unknown): string {
  if (typeof value !== 'string') throw new LockOptionError(option, value, 'must be a string')
  checkWellFormed(option, value)
  return value
}

function checkStrings(option: string, values: unknown): string[] {
  if (!Array.isArray(values)) throw new LockOptionError(option, values, 'must be an array of strings')
  return Array.from(values, (value, i) => checkString(`${option}[${i}]`, value))
}
