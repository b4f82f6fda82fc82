import { type ScriptSettings, scriptFor } from '../../../src/store/redis/script.js'
import type { TestRedis } from '../servers/redis.js'

export const STATE_KEY = 'p:{k}'

/**
 * Returns a function that runs raw operations on one lock in a single script call, in the format that `lua/ops/` documents, and resolves
 * to their replies. For requests that a store cannot be made to send, and replies that the library never sees.
 */
export function createScriptRunner(
  redis: TestRedis,
  settings: Partial<ScriptSettings> = {},
): (...operations: string[]) => Promise<unknown[]> {
  const { source } = scriptFor({
    inboxPrefix: 'p:inbox:',
    claimWindowMs: 5_000,
    waiterLifeMs: 10_000,
    oldPrefix: undefined,
    ...settings,
  })
  return async (...operations) => {
    const keys = operations.map(() => STATE_KEY)
    const reply: unknown = await redis.command('EVAL', source, keys.length, ...keys, ...operations, 'id:')
    return (typeof reply === 'string' ? reply.split('\n') : (reply as unknown[])).slice(1)
  }
}

interface AcquireFields {
  readonly mode?: 'x' | 'c'
  readonly permits?: number
  readonly limit?: number
  readonly ttlMs?: number
  readonly ticket?: number
  /** See `lua/ops/acquire.lua`. */
  readonly queue?: string
  readonly wake?: string
}

/** Encodes an acquire operation. The default is an exclusive claim that queues and cannot be notified. */
export function acquireOperation(id: string, fields: AcquireFields = {}): string {
  const { mode = 'x', permits = 1, limit = 0, ttlMs = 60_000, ticket = 0, queue = '1', wake = '-' } = fields
  return `A ${id} ${mode} ${permits} ${limit} ${ttlMs} 0 ${ticket} ${queue} ${wake} info`
}
