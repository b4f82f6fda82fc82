/** Writes to Redis that check a fencing token. Each is one script call, in which the server compares the token and writes. */

import { checkInteger, checkWellFormed, readOption } from '../checks.js'
import { type HeldLock, LockOptionError } from '../index.js'
import { checkClient } from './adapter-cache.js'
import { applyFenced, type FencedReply } from './apply.js'
import { hasNoWritesFlag } from './script.js'

/**
 * Writes that are refused once a later holder has written or raised the same key. A method that resolves to false has changed nothing,
 * because there was a later holder: stop your work.
 *
 * All methods reject with a `LockOptionError` if an argument is wrong; with a `LockUnavailableError` if the server can't be reached or does
 * not answer, when the write may have been made and can be repeated; and with a `ClientError` of `halocksmith/clients` if the server
 * refuses the command.
 */
export interface Fence {
  /**
   * Refuses writes of earlier holders to a key from now on, and changes nothing else. Call it before you read a value that you will write
   * back, or an earlier holder can write in between.
   */
  raise(key: string): Promise<boolean>
  /** `SET`. A time to live of the key ends with it. */
  set(key: string, value: string): Promise<boolean>
  /** `HSET` of one field. */
  hSet(key: string, field: string, value: string): Promise<boolean>
  /** `DEL`. Writes of earlier holders are refused for another week. */
  del(key: string): Promise<boolean>
  /**
   * Runs a Lua script, with at least one key, if no later holder has used any of the keys. The script has `KEYS` and `ARGV` as with `EVAL`.
   * An error in it does not undo its earlier writes. Its first line may have flags, as in `#!lua flags=allow-oom`, except `no-writes`,
   * because the fence itself writes.
   */
  eval(script: string, keys: string[], args: string[]): Promise<FencedReply>
}

const RAISE = 'return 1'
const SET = "return redis.call('SET', KEYS[1], ARGV[1])"
const HSET = "return redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])"
const DEL = "return redis.call('DEL', KEYS[1])"

const NO_WRITES =
  'has the flag no-writes, with which the server refuses all writes, also that of the fence, which keeps earlier holders out: leave the flag out'

/**
 * Makes a {@link Fence} for a lock. It does not check whether the lock is still held: a late write does no harm until a later holder has
 * used the key.
 *
 * @param lock a held lock, or its `fencingToken`, for another process that works for the holder
 * @param client of any library that `createLocksmith` accepts. It is never closed
 * @throws LockOptionError the lock has no token, or the client is of no supported library
 */
export function fence(lock: HeldLock | number, client: unknown): Fence {
  const token = tokenOf(lock)
  checkClient(client)
  const write = async (script: string, given: Readonly<Record<string, unknown>>, frees = false): Promise<boolean> => {
    const [key, ...args] = Object.entries(given).map(([option, value]) => textOf(option, value)) as [string, ...string[]]
    return (await applyFenced(client, { script, keys: [key], args, token, allowsOom: frees })).applied
  }
  return {
    raise: (key) => write(RAISE, { key }, true),
    set: (key, value) => write(SET, { key, value }),
    hSet: (key, field, value) => write(HSET, { key, field, value }),
    del: (key) => write(DEL, { key }, true),
    eval: async (script, keys, args) => {
      const call = { script: textOf('script', script), keys: textsOf('keys', keys), args: textsOf('args', args), token }
      if (call.keys.length === 0) throw new LockOptionError('keys', keys, 'must name at least one key: the fence stands beside it')
      if (hasNoWritesFlag(call.script)) throw new LockOptionError('script', script, NO_WRITES)
      return applyFenced(client, call)
    },
  }
}

function tokenOf(lock: HeldLock | number): number {
  const isObject = typeof lock === 'object' && lock !== null
  const token = isObject ? readOption('lock', lock, () => lock.fencingToken) : lock
  return checkInteger(isObject ? 'lock.fencingToken' : 'lock', token, 1, Number.MAX_SAFE_INTEGER, isObject ? '' : ', or a held lock')
}

function textOf(option: string, value: unknown): string {
  if (typeof value !== 'string') throw new LockOptionError(option, value, 'must be a text')
  checkWellFormed(option, value)
  return value
}

function textsOf(option: string, values: unknown): string[] {
  if (!Array.isArray(values)) throw new LockOptionError(option, values, 'must be an array of texts')
  return Array.from(values, (value, i) => textOf(`${option}[${i}]`, value))
}
