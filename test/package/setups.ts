/**
 * Every runtime, driver, pooler and ORM that the documentation names, configured as its own documentation shows. To support another one,
 * add a row; a package that is not pinned yet goes into `libraries/package.json`. `test-setups.ts` runs the rows.
 *
 * Frameworks are tested in dashboard.ci.test.ts, nestjs.ci.test.ts and test/recipes.
 */

import type { Runtime } from './install-runtimes.js'

export interface Program {
  /** Default: Node.js 24. */
  readonly runtime?: Runtime
  /** Command-line flags for the runtime. */
  readonly flags?: readonly string[]
  /** The packages that the program can import in addition to halocksmith: see `createProject`. */
  readonly packages?: readonly string[]
  /**
   * An ES module that exports `options` for `createLocksmith`, and `close()` if it opens connections. If it exports `transaction(work)`,
   * `guard()` is tested in that transaction. The members of `Addresses` (setup-servers.ts) and `directory`, for SQLite, are in scope.
   */
  readonly code: string
}

export interface Setup extends Program {
  /** The second process, if it differs from the first. */
  readonly peer?: Program
  /** Repeats another row with another client or version, or needs a large installation. Such rows make up setups.matrix.test.ts. */
  readonly matrix?: true
}

const withOptions = (options: string, rest: Partial<Program> = {}): Program => ({ ...rest, code: `export const options = ${options}` })

/** `create` is an expression that creates `client`, and `close` is an expression that closes it. */
const withClient = (pinned: string, imports: string, create: string, close: string): Program => ({
  packages: [pinned],
  code: `${imports}
    const client = ${create}
    export const options = { client }
    export const close = () => ${close}`,
})

const sqlite = (runtime: Runtime, rest: Partial<Program> = {}) => withOptions("{ url: 'file:' + directory }", { runtime, ...rest })
const PREBUILT_SQLITE = sqlite('Node.js 20', { packages: ['@photostructure/sqlite'] })
/** Compiling this driver takes minutes. */
const BETTER_SQLITE: Setup = { ...sqlite('Node.js 20', { packages: ['better-sqlite3'] }), matrix: true }
/** The project and `directory` are both inside the parent directory. */
const PERMISSIONS = ['--permission', '--allow-fs-read=..', '--allow-fs-write=..']

const pgUrl = (url: string, rest: Partial<Program> = {}) => withOptions(`{ url: ${url} }`, { packages: ['pg'], ...rest })
const pgPool = (config: string) => withClient('pg', "import pg from 'pg'", `new pg.Pool(${config})`, 'client.end()')
const postgresJs = (version: 3 | 4, args: string) =>
  withClient(version === 3 ? 'postgres-3 as postgres' : 'postgres', "import postgres from 'postgres'", `postgres(${args})`, 'client.end()')
/** A pooler in transaction mode does not deliver notifications, which triggers this documented warning. */
const POLLING = { flags: ['--disable-warning=HALOCKSMITH_NO_WAKE_UP'] }

/** A row for each driver. The options are those of `pg` and postgres.js, if they differ. Only the driver `inCi` runs in CI. */
function onEachDriver(title: string, [pg, sql = pg]: [string, string?], { inCi, ...rest }: Partial<Program> & { inCi?: string } = {}) {
  const programs = { 'a pg Pool': pgPool(pg), 'postgres.js 3': postgresJs(3, sql), 'postgres.js 4': postgresJs(4, sql) }
  const toRow = ([driver, program]: [string, Program]): [string, Setup] => [
    title.replace('%s', driver),
    { ...program, ...rest, ...(driver !== inCi && { matrix: true }) },
  ]
  return Object.fromEntries(Object.entries(programs).map(toRow))
}
/** Waiting for a connection for several seconds triggers this documented warning. */
const SLOW = { flags: ['--disable-warning=HALOCKSMITH_UNREACHABLE'] }
const TLS_BOUNCER = "{ ...login, host: 'localhost', port: tlsBouncerPort, ssl: { ca } }"
const severalHosts = (version: 3 | 4) =>
  postgresJs(
    version,
    "{ ...login, host: Array(3).fill(login.host), port: [standbyPort, closedPort, login.port], target_session_attrs: 'primary' }",
  )

/** The locks are in the database that the library's transactions use. */
const guarded = (packages: string[], code: string): Program => ({
  packages: [...new Set(['pg', ...packages])],
  code: `${code}\nexport const options = { url: postgresUrl }`,
})
const typeOrm = (transaction: string) =>
  guarded(
    ['typeorm'],
    `import { DataSource } from 'typeorm'
    const { user: username, ...rest } = login
    const source = await new DataSource({ type: 'postgres', username, ...rest }).initialize()
    export const transaction = ${transaction}
    export const close = () => source.destroy()`,
  )
const drizzle = (driver: string) =>
  guarded(
    ['drizzle-orm'],
    `import { drizzle } from 'drizzle-orm/${driver}'
    const db = drizzle(postgresUrl)
    export const transaction = (work) => db.transaction(work)
    export const close = () => db.$client.end()`,
  )

const NODE_REDIS = {
  server: 'createClient({ url: redisUrl })',
  Sentinel: "createSentinel({ name: 'mymaster', sentinelRootNodes: sentinels })",
  Cluster: "createCluster({ rootNodes: clusterNodes.map(({ host, port }) => ({ url: 'redis://' + host + ':' + port })) })",
}
const nodeRedis = (pinned: string, topology: keyof typeof NODE_REDIS) =>
  withClient(
    `${pinned} as redis`,
    "import redis from 'redis'",
    `redis.${NODE_REDIS[topology]}.on('error', console.error)\nawait client.connect()`,
    pinned === 'redis-4' ? 'client.quit()' : 'client.close()',
  )

const IOREDIS = {
  server: 'new Redis(redisUrl)',
  Sentinel: "new Redis({ sentinels, name: 'mymaster' })",
  Cluster: 'new Redis.Cluster(clusterNodes)',
}
const ioredis = (pinned: string, topology: keyof typeof IOREDIS) =>
  withClient(`${pinned} as ioredis`, "import Redis from 'ioredis'", IOREDIS[topology], 'client.disconnect()')

const glide = (create: string) =>
  withClient(
    '@valkey/valkey-glide',
    "import { GlideClient, GlideClusterClient, Logger } from '@valkey/valkey-glide'\nLogger.setLoggerConfig('off')",
    // The default timeout of 250 ms is too short for a busy machine.
    `await ${create.replace('({', '({ requestTimeout: 10_000, advancedConfiguration: { connectionTimeout: 10_000 },')}`,
    'client.close()',
  )

/** These predate promises. haredis needs `util.isArray`, which Node.js 23 removed. */
const callbackRedis = (pinned: string, args: string): Program => ({
  ...withClient(`${pinned} as redis`, "import redis from 'redis'", `redis.createClient(${args})`, 'client.end(true)'),
  runtime: 'Node.js 20',
})

export const SETUPS: Readonly<Record<string, Setup>> = {
  // First, so that the other rows run while the driver is compiled.
  'SQLite: better-sqlite3 12': BETTER_SQLITE,
  'SQLite: better-sqlite3 12 with @photostructure/sqlite 1': { ...BETTER_SQLITE, peer: PREBUILT_SQLITE },
  'SQLite: better-sqlite3 12 with node:sqlite': { ...BETTER_SQLITE, peer: sqlite('Node.js 24') },
  'SQLite: @photostructure/sqlite 1': PREBUILT_SQLITE,
  'SQLite: @photostructure/sqlite 2': sqlite('Node.js 22', {
    packages: ['photostructure-sqlite-2 as @photostructure/sqlite'],
    flags: ['--no-experimental-sqlite'],
  }),
  'SQLite: Node.js 22 with Node.js 26': { ...sqlite('Node.js 22'), peer: sqlite('Node.js 26') },
  'SQLite: Node.js with node --permission': { ...sqlite('Node.js 24'), peer: sqlite('Node.js 24', { flags: PERMISSIONS }) },
  'SQLite: node --permission with Node.js': { ...sqlite('Node.js 24', { flags: PERMISSIONS }), peer: sqlite('Node.js 24') },

  'PostgreSQL: Node.js 22 with Node.js 26': {
    ...pgUrl('postgresUrl', { runtime: 'Node.js 22' }),
    peer: pgUrl('postgresUrl', { runtime: 'Node.js 26' }),
  },
  'PostgreSQL: a URL with sslmode=verify-full': pgUrl('postgresTlsUrl'),
  'PostgreSQL: a pg Pool with a connection string': pgPool('{ connectionString: postgresUrl }'),
  'PostgreSQL: a pg Pool with host, user and a SCRAM password': pgPool('login'),
  'PostgreSQL: a pg Pool with a password function': pgPool('{ ...login, password: async () => login.password }'),
  'PostgreSQL: a pg Pool with PG* variables': pgPool(
    "void Object.entries(login).forEach(([name, value]) => (process.env['PG' + name.toUpperCase()] = value))",
  ),
  'PostgreSQL: a pg Pool with TLS and a server name': pgPool("{ ...tlsLogin, ssl: { ca, servername: 'localhost' } }"),
  'PostgreSQL: postgres.js 3 with a URL': postgresJs(3, 'postgresUrl'),
  'PostgreSQL: postgres.js 4 with a URL': postgresJs(4, 'postgresUrl'),
  'PostgreSQL: postgres.js 3 with TLS and a server name': postgresJs(3, "{ ...tlsLogin, ssl: { ca, servername: 'localhost' } }"),
  'PostgreSQL: postgres.js 4 with TLS and a server name': postgresJs(4, "{ ...tlsLogin, ssl: { ca, servername: 'localhost' } }"),
  'PostgreSQL: postgres.js 3 with a standby as its first host': severalHosts(3),
  'PostgreSQL: postgres.js 4 with a standby as its first host': { ...severalHosts(4), matrix: true },
  ...onEachDriver('PostgreSQL: %s with a Unix domain socket', ['{ ...login, host: socketDir }']),
  ...onEachDriver('PostgreSQL: %s with a password function and TLS', [
    "{ ...tlsLogin, host: 'localhost', ssl: { ca }, password: async () => login.password }",
  ]),
  ...onEachDriver('PostgreSQL: %s with an unverified certificate', ['{ ...tlsLogin, ssl: { rejectUnauthorized: false } }']),
  ...onEachDriver(
    'PostgreSQL: %s through a proxy that requires SNI',
    ['{ connectionString: gatewayUrl, ssl: { ca } }', "gatewayUrl + '?sslmode=require'"],
    { inCi: 'postgres.js 3' },
  ),
  ...onEachDriver(
    'PostgreSQL: %s and a suspended database',
    ['{ connectionString: suspendedUrl, ssl: { ca }, connectionTimeoutMillis: 60_000 }', 'suspendedUrl, { ssl: { ca } }'],
    SLOW,
  ),
  'PostgreSQL: a URL with connect_timeout and a suspended database': {
    ...pgUrl("suspendedUrl + '?sslmode=no-verify&connect_timeout=60'", SLOW),
    matrix: true,
  },

  'PgBouncer: a URL': pgUrl('bouncerUrl', POLLING),
  'PgBouncer: a URL and listenUrl': withOptions('{ url: bouncerUrl, postgres: { listenUrl: postgresUrl } }', { packages: ['pg'] }),
  'PgBouncer: a pg Pool with a password': { ...pgPool('{ ...login, port: bouncerPort }'), ...POLLING },
  'PgBouncer: postgres.js 3': { ...postgresJs(3, 'bouncerUrl, { prepare: false }'), ...POLLING },
  'PgBouncer: postgres.js 4': { ...postgresJs(4, 'bouncerUrl, { prepare: false }'), ...POLLING },
  ...onEachDriver('PgBouncer: %s with TLS', [TLS_BOUNCER], { ...POLLING, inCi: 'postgres.js 4' }),

  'guard(): pg': guarded(
    [],
    `import pg from 'pg'
    const pool = new pg.Pool(login)
    export async function transaction(work) {
      const client = await pool.connect()
      await client.query('BEGIN')
      await work(client)
      await client.query('COMMIT')
      client.release()
    }
    export const close = () => pool.end()`,
  ),
  ...Object.fromEntries(
    Object.entries({ 3: 'postgres-3 as postgres', 4: 'postgres' }).map(([version, pinned]) => [
      `guard(): postgres.js ${version}`,
      guarded(
        [pinned],
        `import postgres from 'postgres'
        const sql = postgres(postgresUrl)
        export const transaction = (work) => sql.begin(work)
        export const close = () => sql.end()`,
      ),
    ]),
  ),
  'guard(): Drizzle on pg': { ...drizzle('node-postgres'), matrix: true },
  'guard(): Drizzle on postgres.js': { ...drizzle('postgres-js'), matrix: true },
  'guard(): Knex': guarded(
    ['knex'],
    `import createKnex from 'knex'
    const knex = createKnex({ client: 'pg', connection: login })
    export const transaction = (work) => knex.transaction(work)
    export const close = () => knex.destroy()`,
  ),
  'guard(): TypeORM': { ...typeOrm('(work) => source.transaction(work)'), matrix: true },
  'guard(): a QueryRunner of TypeORM': typeOrm(`async (work) => {
      const runner = source.createQueryRunner()
      await runner.startTransaction()
      await work(runner)
      await runner.commitTransaction()
      await runner.release()
    }`),
  'guard(): Prisma': {
    matrix: true,
    ...guarded(
      ['@prisma/client', '@prisma/adapter-pg'],
      `import { PrismaPg } from '@prisma/adapter-pg'
      import { PrismaClient } from '@prisma/client'
      const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: postgresUrl }) })
      export const transaction = (work) => prisma.$transaction(work, { maxWait: 20_000, timeout: 20_000 })
      export const close = () => prisma.$disconnect()`,
    ),
  },

  'Redis: Node.js 22 with Node.js 26': {
    ...withOptions('{ url: redisUrl }', { runtime: 'Node.js 22' }),
    peer: withOptions('{ url: redisUrl }', { runtime: 'Node.js 26' }),
  },
  'Redis: a URL with TLS and a password': withOptions(
    "{ url: 'rediss://default:secret@localhost:' + redisTlsPort, redis: { tls: { ca } } }",
  ),
  'Redis: TLS with a server name': withOptions(
    "{ url: 'rediss://:secret@127.0.0.1:' + redisTlsPort, redis: { tls: { ca, servername: 'localhost' } } }",
  ),
  'Redis: Sentinel': withOptions('{ sentinels }'),
  'Redis: Cluster': withOptions('{ nodes: clusterNodes }'),
  'Valkey: a URL': withOptions('{ url: valkeyUrl }'),

  'redis 6': nodeRedis('redis-6', 'server'),
  'redis 6: Sentinel': nodeRedis('redis-6', 'Sentinel'),
  'redis 6: Cluster': nodeRedis('redis-6', 'Cluster'),
  'redis 5': { ...nodeRedis('redis-5', 'server'), matrix: true },
  'redis 5: Sentinel': { ...nodeRedis('redis-5', 'Sentinel'), matrix: true },
  'redis 5: Cluster': { ...nodeRedis('redis-5', 'Cluster'), matrix: true },
  'redis 4': nodeRedis('redis-4', 'server'),
  'redis 4: Cluster': { ...nodeRedis('redis-4', 'Cluster'), matrix: true },
  '@redis/client 6': { ...nodeRedis('@redis/client', 'server'), matrix: true },
  '@redis/client 5': { ...nodeRedis('redis-client-5', 'server'), matrix: true },
  'ioredis 6': ioredis('ioredis-6', 'server'),
  'ioredis 6: Sentinel': ioredis('ioredis-6', 'Sentinel'),
  'ioredis 6: Cluster': ioredis('ioredis-6', 'Cluster'),
  'ioredis 5': { ...ioredis('ioredis-5', 'server'), matrix: true },
  'ioredis 5: Sentinel': { ...ioredis('ioredis-5', 'Sentinel'), matrix: true },
  'ioredis 5: Cluster': { ...ioredis('ioredis-5', 'Cluster'), matrix: true },
  'iovalkey 0.4': ioredis('iovalkey', 'server'),
  'iovalkey 0.4: Sentinel': { ...ioredis('iovalkey', 'Sentinel'), matrix: true },
  'iovalkey 0.4: Cluster': { ...ioredis('iovalkey', 'Cluster'), matrix: true },
  'GLIDE 2.5': glide('GlideClient.createClient({ addresses: [redisAddress] })'),
  'GLIDE 2.5: Cluster': glide('GlideClusterClient.createClient({ addresses: clusterNodes })'),
  'redis 3': callbackRedis('redis-3', 'redisAddress'),
  'redis 2.8': { ...callbackRedis('redis-2', 'redisAddress'), matrix: true },
  'redis 0.7': callbackRedis('redis-07', 'redisAddress.port, redisAddress.host'),
  'haredis 0.2': callbackRedis('haredis', "[redisAddress.host + ':' + redisAddress.port], { log_level: 0 }"),
}
