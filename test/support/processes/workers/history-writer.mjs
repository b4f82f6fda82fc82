// @ts-check
/**
 * Appends a process's events to a shared history file, which `history.ts` reads. Writes are synchronous, so they survive however the
 * process exits. The writer is independent of Redis and of the lock's own state.
 */
import { closeSync, openSync, writeSync } from 'node:fs'

/**
 * @typedef {object} HoldInfo
 * @property {string} name the lock name
 * @property {string} holder the process and its claim
 * @property {number} fencingToken
 * @property {number} permits
 * @property {boolean} exclusive
 * @property {number} [limit] the lock's total number of permits; default unlimited
 * @property {bigint} [untilNs] the lock is guaranteed to be held until this time; default: until the holder leaves
 */

export class HistoryWriter {
  #file

  /** @param {string} file created if it is missing */
  constructor(file) {
    // Appends are atomic, so lines from different processes never interleave.
    this.#file = openSync(file, 'a')
  }

  /** @param {HoldInfo} hold */
  enter(hold) {
    this.record('in', hold)
  }

  /**
   * @param {HoldInfo} hold
   * @param {bigint} [atNs] default: now
   */
  leave(hold, atNs) {
    this.record('out', hold, atNs)
  }

  /** @param {string} file the file to write to from now on */
  switchTo(file) {
    this.close()
    this.#file = openSync(file, 'a')
  }

  close() {
    closeSync(this.#file)
  }

  /**
   * Writes a record of any kind that `history.ts` defines.
   *
   * @param {import('../../histories/history.js').HistoryEvent['kind']} kind
   * @param {object} fields
   * @param {bigint} [atNs] from the machine-wide monotonic clock; default: now
   */
  record(kind, fields, atNs = process.hrtime.bigint()) {
    // JSON has no BigInt, and a number would lose precision after a hundred days of uptime.
    const line = JSON.stringify({ kind, atNs, ...fields }, (_, value) => (typeof value === 'bigint' ? `${value}` : value))
    writeSync(this.#file, `${line}\n`)
  }
}

/**
 * Writes to a key like a resource that checks fencing tokens: the write is rejected if a higher token has already written.
 *
 * @param {import('../../../../scripts/servers/bare-redis.mjs').BareRedis} redis
 * @param {string} key
 * @param {number} fencingToken
 * @param {string} value
 * @returns {Promise<boolean>} whether the write was accepted
 */
export async function fencedWrite(redis, key, fencingToken, value) {
  const script = `
    local last = tonumber(redis.call('HGET', KEYS[1], 'token') or 0)
    if tonumber(ARGV[1]) < last then return 0 end
    redis.call('HSET', KEYS[1], 'token', ARGV[1], 'value', ARGV[2])
    return redis.call('HINCRBY', KEYS[1], 'writes', 1)`
  return (await redis.command('EVAL', script, 1, key, fencingToken, value)) > 0
}
