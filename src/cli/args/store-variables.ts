/**
 * Reads `HALOCKSMITH_URL`, and rejects an environment that suggests other locks than those of the command. Reading a further variable
 * would move the locks of every script that already has it, away from hosts that still run version 3.
 */

import { ALL_STORES } from '../../store/all-stores.js'
import { DEFAULT_PREFIX } from '../../store/factory.js'
import { findUrlProvider } from '../../store/store-set.js'
import { UsageError } from './usage.js'

const DEFAULT_VALUES = { prefix: DEFAULT_PREFIX, table: 'halocksmith' } as const
/** Only a host and a port, which the Sentinels replace. */
const BARE_REDIS_ADDRESS = /^(redis:\/\/)?[\w.-]+(:\d+)?\/?$/

const toVariableName = (flag: string): string => `HALOCKSMITH_${flag.toUpperCase()}`

/** Returns the URL for a command without a flag that selects the store. @throws UsageError if there is none */
export function requireUrlVariable(): string {
  const { HALOCKSMITH_URL: url, REDIS_URL: redisUrl } = process.env
  if (url) return url
  if (url === '' && !redisUrl) throw new UsageError('HALOCKSMITH_URL is empty. Check for an unset shell variable')

  const sentences = ['no store is selected', 'Set HALOCKSMITH_URL to the URL that your application uses']
  for (const flag of ['nodes', 'sentinels']) {
    const variable = toVariableName(flag)
    if (process.env[variable]) sentences.push(`${variable} is not read. To use its value, pass --${flag} "$${variable}"`)
  }
  if (redisUrl) {
    sentences.push('REDIS_URL is not read, because it may name a cache. To keep the locks of version 3, pass --url "$REDIS_URL"')
  } else {
    sentences.push("To keep the locks of version 3, in this host's Redis, pass --url localhost:6379")
  }
  throw new UsageError(sentences.join('. '))
}

/**
 * Returns the URL with the credentials and the database of the primary, because Sentinels provide only its address.
 *
 * @throws UsageError if only `REDIS_URL` has such settings. Without them, the command might lock in another database.
 */
export function getPrimaryUrlVariable(): string | undefined {
  const { HALOCKSMITH_URL: url, REDIS_URL: redisUrl } = process.env
  if (isRedisUrl(url)) return url
  if (!isRedisUrl(redisUrl) || BARE_REDIS_ADDRESS.test(redisUrl)) return undefined

  const problem = 'REDIS_URL is set, but --sentinels reads the credentials and the database only from HALOCKSMITH_URL'
  throw new UsageError(`${problem}. If it names another server, unset it. To keep the locks of version 3, set HALOCKSMITH_URL="$REDIS_URL"`)
}

function isRedisUrl(url: string | undefined): url is string {
  return Boolean(url) && findUrlProvider(ALL_STORES, url) === undefined
}

/** For a flag that applies to the store, and was not passed. @throws UsageError if the flag's variable would select other locks */
export function rejectUnreadVariable(flag: keyof typeof DEFAULT_VALUES): void {
  const variable = toVariableName(flag)
  const value = process.env[variable]
  if (!value || value === DEFAULT_VALUES[flag]) return

  const useVariable = `To use its value, pass --${flag} "$${variable}"`
  const keepLocks = `To keep the locks of the default ${flag}, unset it, or pass --${flag} ${DEFAULT_VALUES[flag]}`
  throw new UsageError(`${variable} is set, but is not read. ${useVariable}. ${keepLocks}`)
}
