/** Warns if the default Redis server is probably used by mistake. With a local server on each machine, the locks would exclude nobody. */

import type { Warnings } from '../../../warnings.js'

const DEFAULT_SERVER = '127.0.0.1:6379'
const DEFAULT_URL = /^((redis|valkey):\/\/)?(localhost|127\.0\.0\.1)(:6379)?(\/0?)?$/
const SELECTORS = ['url', 'nodes', 'sentinels', 'client', 'store'] as const
/** Variables that the CLI reads. The library ignores them, as 3.2.0 and earlier do: otherwise a rolling deploy would use two stores. */
const URL_VARIABLES = ['HALOCKSMITH_URL', 'REDIS_URL'] as const

/** @param server the address that the options resolved to */
export function warnIfDefaultServerUnintended(
  options: { redis?: object | undefined },
  server: string | undefined,
  warnings: Warnings,
): void {
  if (server !== DEFAULT_SERVER || SELECTORS.some((option) => Reflect.get(options, option) !== undefined)) return
  const redis: { url?: unknown; host?: unknown; socket?: { host?: unknown } } | undefined = options.redis
  if ((redis?.url ?? redis?.host ?? redis?.socket?.host) !== undefined) return
  const unset = [...findUndefined(options, [...SELECTORS, 'redis']), ...findUndefined(redis, ['url']).map((name) => `redis.${name}`)]
  const cause = unset.length === 1 ? `The ${unset[0]} option is undefined` : `The options ${unset.join(', ')} are undefined`
  const silence = "url: 'localhost:6379' to silence this warning"
  const variable = redis === undefined ? findUnusedVariable() : undefined
  if (variable !== undefined) {
    const unused = `${variable} is set, but createLocksmith() received no url and uses Redis on ${DEFAULT_SERVER}`
    warnings.warnOnce(
      'NO_EFFECT',
      `${unset.length > 0 ? `${cause}. ` : ''}${unused}. Pass url: process.env.${variable} to use it, or ${silence}`,
    )
  } else if (unset.length > 0) {
    warnings.warnOnce(
      'NO_EFFECT',
      `${cause}, so Redis on ${DEFAULT_SERVER} is used. Check for an unset environment variable, or pass ${silence}`,
    )
  }
}

/** Returns the options that are present but undefined. */
function findUndefined(options: object | undefined, names: readonly string[]): string[] {
  return names.filter((name) => options !== undefined && name in options && Reflect.get(options, name) === undefined)
}

/** Returns the variable that the application may expect to be read, or may have misspelled, as in `{ url: process.env.REDISURL }`. */
function findUnusedVariable(): string | undefined {
  const variable = URL_VARIABLES.find((name) => process.env[name])
  return variable === undefined || DEFAULT_URL.test(process.env[variable] as string) ? undefined : variable
}
