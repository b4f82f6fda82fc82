import type { TestRedis } from './servers/redis.js'
import { until } from './util/until.js'

/**
 * Resolves when so many waiters, for one name or any, have told the server that a message wakes them: a new locksmith has asked once before.
 * Where several prefixes are in use at once, say which.
 */
export async function untilWakeable(redis: TestRedis, count = 1, name = '*', prefix = '*'): Promise<void> {
  await until(
    async () => {
      const keys = await redis.keys(`${prefix}{${name}}:waiters`)
      const records: string[] = (await Promise.all(keys.map((key) => redis.command('HVALS', key)))).flat()
      return records.filter((record) => record.includes(' p ')).length === count
    },
    { what: `${count} waiters can be woken` },
  )
}
