// @ts-check
/** What the person who starts the demo may choose. */

/**
 * @typedef {object} Settings
 * @property {number} increments how often each worker adds one
 * @property {'file' | 'redis' | 'postgres' | 'memory'} store where the locks are
 * @property {string | undefined} url the server to use; default: one that is started for the demo
 */

const USAGE = `npm run demo [-- redis | postgres | --memory]

  (no argument)                 locks in a SQLite file
  redis                         starts the installed Redis, and locks there
  postgres                      starts the installed PostgreSQL, and locks there
  --memory                      all in one process (also: DEMO_STORE=memory)
  REDIS_URL=redis://host:port   locks in that Redis
  DATABASE_URL=postgres://...   with postgres: locks in that database
  DEMO_INCREMENTS=50            how often each worker adds one`

/**
 * @param {string[]} args
 * @param {NodeJS.ProcessEnv} env
 * @returns {Settings}
 * @throws Error when something can't be understood; the message is for people
 */
export function readSettings(args, env) {
  const unknown = args.find((arg) => !['redis', 'postgres', '--memory'].includes(arg))
  if (unknown !== undefined) throw new Error(`${unknown} is not an option of the demo\n\n${USAGE}`)
  if (new Set(args).size > 1) throw new Error(`choose one of ${args.join(' and ')}\n\n${USAGE}`)
  const { DEMO_STORE: wanted = '', REDIS_URL: redisUrl, DATABASE_URL: postgresUrl } = env
  if (wanted !== '' && wanted !== 'memory') throw new Error(`DEMO_STORE can only be "memory", not "${wanted}"`)
  const increments = Number(env.DEMO_INCREMENTS || 50)
  if (!Number.isInteger(increments) || increments < 2 || increments > 9_999) {
    throw new Error(`DEMO_INCREMENTS must be a whole number from 2 to 9999, not "${env.DEMO_INCREMENTS}"`)
  }
  // DATABASE_URL alone selects nothing: it is often set for another purpose.
  if (args.includes('postgres')) return { increments, store: 'postgres', url: postgresUrl || undefined }
  if (args.includes('--memory') || (wanted === 'memory' && args.length === 0)) return { increments, store: 'memory', url: undefined }
  return { increments, store: args.includes('redis') || redisUrl ? 'redis' : 'file', url: redisUrl || undefined }
}
