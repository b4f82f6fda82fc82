/** Recognizes objects of database libraries that cannot be the `client` option, by duck typing, because bundlers rename classes. */

import { type ClientDetector, FACTORY_FUNCTION } from './misplaced-options.js'

export const REDIS_CLIENTS = 'a client of redis, @redis/client, ioredis, iovalkey or @valkey/valkey-glide'
const POOL_OR_URL = 'a pg Pool, a postgres.js instance, a mysql2 pool or a MongoClient as client, or the connection string as url'

/** A member that identifies the library, what the object is, and what to pass. The first match applies. */
const UNSUPPORTED: readonly (readonly [member: string, description: string, replacement?: string])[] = [
  ['$queryRaw', 'a Prisma client'],
  ['nativeEnums', 'a client of Prisma 8'],
  [
    '$with',
    'a Drizzle database',
    'db.$client if it is a pg Pool, a postgres.js instance or a mysql2 pool, or the connection string as url',
  ],
  ['queryBuilder', 'a Knex instance'],
  ['selectFrom', 'a Kysely instance', 'the pg Pool of its PostgresDialect, or the mysql2 pool of its MysqlDialect'],
  [
    'createQueryRunner',
    'a TypeORM DataSource',
    'dataSource.driver.master after initialize(), or dataSource.driver.pool for MySQL. With replication, pass the URL of the primary as url',
  ],
  ['getQueryInterface', 'a Sequelize instance'],
  ['getUnitOfWork', 'a MikroORM EntityManager'],
  ['discoverEntity', 'a MikroORM instance'],
  ['oneOrNone', 'a pg-promise database', 'db.$pool'],
  ['connectionParameters', 'a single pg Client', 'a pg Pool as client, or the postgres:// connection string as url'],
  ['unsafe', 'a SQL tag function without the connection settings of postgres.js, such as a transaction'],
  ['DatabaseError', 'the pg module', 'a new pg.Pool()'],
  [
    'escapeId',
    'a single MySQL connection, or not a pool of mysql2',
    'the result of createPool() of mysql2 as client, or the connection string as url',
  ],
  ['Mongoose', 'the mongoose module', 'mongoose.connection'],
  ['bulkWrite', 'a MongoDB collection or a Mongoose model', 'a MongoClient, a Db or a Mongoose connection, and set mongodb.collection'],
]

/** Returns the rest of an error message that starts with the name of the option, or undefined if the value is not recognized. */
export function explainUnsupportedClient(value: unknown): string | undefined {
  const match = UNSUPPORTED.find(([member]) => member in Object(value))
  if (match === undefined) return undefined
  const [, description, replacement = POOL_OR_URL] = match
  return `is ${description}: pass ${replacement}`
}

/** Like {@link explainUnsupportedClient}, for a value of no known library. @param supported the clients that `detectClient` accepts */
export function explainUnknownClient(value: unknown, supported: string, detectClient: ClientDetector): string {
  if (typeof value === 'function') return FACTORY_FUNCTION.reason
  if (Array.isArray(value)) return 'is an array: pass one client, or the addresses of several servers as nodes'
  // The value may wrap a client, as a framework's provider does.
  const members = typeof value === 'object' ? Object.entries(value ?? {}) : []
  const [key] = members.find(([, member]) => member === Object(member) && detectClient(member) === 'client') ?? []
  return key === undefined ? `must be ${supported}` : `is not a client, but contains one: pass its property ${key}`
}
