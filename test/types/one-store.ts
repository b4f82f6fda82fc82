// The entry points of the stores have the types of the main one. scripts/check-types.mjs also compiles this file as an ES module.
import { type HeldLock, type Locksmith, LockTimeoutError } from 'halocksmith'
import * as mongodb from 'halocksmith/mongodb'
import * as mysql from 'halocksmith/mysql'
import * as postgres from 'halocksmith/postgres'
import { createRateLimiter } from 'halocksmith/rate-limit'
import * as redis from 'halocksmith/redis'
import { createLocksmith, type LocksmithOptions } from 'halocksmith/sqlite'

const options: LocksmithOptions = { url: 'file:.locks', ttlMs: 10_000 }

export const locksmiths: Locksmith[] = [
  createLocksmith(options),
  redis.createLocksmith(),
  postgres.createLocksmith({ url: 'postgres://localhost/app', postgres: { table: 'locks' } }),
  mysql.createLocksmith({ url: 'mysql://localhost/app' }),
  mongodb.createLocksmith({ url: 'mongodb://localhost/app' }),
]

export const lock: Promise<HeldLock> = createLocksmith(options).acquire('invoice:42')
export const limiter = createRateLimiter(redis.createLocksmith(), 'provider', { windowMs: 60_000, maxCalls: 500 })

export function toTimeout(error: unknown): postgres.LockTimeoutError | undefined {
  return error instanceof LockTimeoutError || mysql.isLockError(error, 'LOCK_TIMEOUT') ? error : undefined
}

// @ts-expect-error: the option is ttlMs
createLocksmith({ ttl: 10_000 })
