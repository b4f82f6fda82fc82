// @ts-check
/** Parses the demo's arguments and environment variables. */

/**
 * @typedef {object} Settings
 * @property {number} increments the number of increments per worker
 * @property {'file' | 'redis' | 'postgres' | 'mysql' | 'mongodb' | 'memory'} store
 * @property {string | undefined} url the server to use; by default, the demo starts a temporary one
 */

const DATABASES = /** @type {const} */ (['postgres', 'mysql', 'mongodb'])

const USAGE = `Usage: npm run demo [-- redis | postgres | mysql | mongodb | --memory]

  (no argument)                 use a SQLite file
  redis                         start a temporary Redis server
  postgres                      start a temporary PostgreSQL server
  mysql                         start a temporary MySQL or MariaDB server
  mongodb                       start a temporary MongoDB server
  --memory                      use the in-memory store (or DEMO_STORE=memory)
  REDIS_URL=redis://host:port   with redis: use this server
  DATABASE_URL=...              with postgres, mysql or mongodb: use this database
  DEMO_INCREMENTS=50            increments per worker`

/**
 * @param {string[]} args
 * @param {NodeJS.ProcessEnv} env
 * @returns {Settings}
 * @throws Error if a setting is invalid; the message is shown to the user
 */
export function readSettings(args, env) {
  const unknown = args.find((arg) => !['redis', ...DATABASES, '--memory'].includes(arg))
  if (unknown !== undefined) throw new Error(`unknown option ${unknown}\n\n${USAGE}`)
  if (new Set(args).size > 1) throw new Error(`choose one of ${args.join(' and ')}\n\n${USAGE}`)
  const { DEMO_STORE: envStore = '', REDIS_URL: redisUrl, DATABASE_URL: databaseUrl } = env
  if (envStore !== '' && envStore !== 'memory') throw new Error(`DEMO_STORE must be "memory" or unset, received "${envStore}"`)
  const increments = Number(env.DEMO_INCREMENTS || 50)
  if (!Number.isInteger(increments) || increments < 2 || increments > 9_999) {
    throw new Error(`DEMO_INCREMENTS must be an integer from 2 to 9999, received "${env.DEMO_INCREMENTS}"`)
  }
  // A URL alone does not select a server, because it is often set for another project.
  const database = DATABASES.find((name) => args.includes(name))
  if (database) return { increments, store: database, url: databaseUrl || undefined }
  if (args.includes('redis')) return { increments, store: 'redis', url: redisUrl || undefined }
  if (args.includes('--memory') || envStore === 'memory') return { increments, store: 'memory', url: undefined }
  return { increments, store: 'file', url: undefined }
}
