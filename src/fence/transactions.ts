/** Adapts the transactions of the supported SQL libraries for `guard()`. Libraries are detected by shape, not loaded. */

import { randomUUID } from 'node:crypto'
import { LockOptionError } from '../api.js'
import { readOption } from '../checks.js'

/** A statement that is split at its parameters, so there is one more fragment than there are values. */
export interface SqlStatement {
  readonly fragments: readonly string[]
  readonly values: readonly string[]
  /** The statement returns no rows. */
  readonly isWrite?: true
}

/** The values of a row, in column order. Column names are not reliable, because an application can have its library change them. */
export type SqlRow = readonly unknown[]

/** The object that the application passed as the transaction. */
type Candidate = Readonly<Record<string, unknown>>
type QueryMethod = (text: string, values: readonly string[]) => unknown

interface LibraryAdapter {
  /** Whether the object belongs to this library, even if it is not a transaction. */
  matches(tx: Candidate): boolean
  /** Whether the object is a transaction. Otherwise each statement may use a different connection. */
  isTransaction(tx: Candidate): boolean
  /** Describes the correct argument, for the error message. */
  readonly expectedArgument: string
  /** The library prepares every statement, and keeps it for the next one with the same text. */
  readonly cachesStatements?: true
  run(tx: Candidate, statement: SqlStatement): unknown
}

const hasMethod = (tx: Candidate, name: string): boolean => typeof tx[name] === 'function'

/** Returns the SQL text with the placeholders `$1`, `$2`, … */
function toSqlText({ fragments }: SqlStatement): string {
  return fragments.reduce((before, text, i) => `${before}$${i}${text}`)
}

/** Returns the SQL text with `?` as the placeholder. A question mark in the table's name is escaped. */
function toQuestionMarkText({ fragments }: SqlStatement): string {
  return fragments.map((fragment) => fragment.replaceAll('?', '\\?')).join('?')
}

/** Calls a method with the signature `(text, values)`. */
function callQueryMethod(tx: Candidate, name: string, statement: SqlStatement): unknown {
  return (tx as Record<string, QueryMethod>)[name]?.(toSqlText(statement), [...statement.values])
}

/** The members of a transaction of Prisma 8 that are used here. */
type Prisma8Transaction = {
  readonly raw: { sql(fragments: readonly string[], ...values: string[]): { returnsRow(columns: object): { build(): object } } }
  query(plan: object): PromiseLike<readonly { readonly columns: string }[]>
}

/** Prisma 8 needs the name and type of each column in advance, so the statement returns all of them in one column, as JSON. */
async function runOnPrisma8(tx: Prisma8Transaction, statement: SqlStatement): Promise<object[]> {
  const fragments = [...statement.fragments]
  fragments[0] = `SELECT row_to_json(result)::text AS columns FROM (${fragments[0]}`
  fragments[fragments.length - 1] += ') AS result'

  const query = tx.raw.sql(fragments, ...statement.values).returnsRow({ columns: 'pg/text@1' })
  const rows = await tx.query(query.build())
  return rows.map(({ columns }) => JSON.parse(columns))
}

/**
 * In detection order: Prisma up to 7, Prisma 8, MikroORM, TypeORM, Sequelize, Kysely, Drizzle, mysql2, Knex, postgres.js and `pg`.
 * MikroORM has `getRepository` as TypeORM does, and mysql2 has `raw` as Knex does. `pg` matches any object with `query`, as pg-promise has.
 */
const LIBRARIES: readonly LibraryAdapter[] = [
  {
    expectedArgument: 'the `tx` argument of the `prisma.$transaction()` callback',
    matches: (tx) => hasMethod(tx, '$queryRawUnsafe'),
    isTransaction: (tx) => !hasMethod(tx, '$connect'),
    cachesStatements: true,
    run: (tx, statement) =>
      (tx as { $queryRawUnsafe(text: string, ...values: string[]): unknown }).$queryRawUnsafe(toSqlText(statement), ...statement.values),
  },
  {
    expectedArgument: 'the `tx` argument of the `db.transaction()` callback',
    matches: (tx) => hasMethod(Object(tx.raw), 'sql'),
    isTransaction: (tx) => hasMethod(tx, 'query') && !hasMethod(tx, 'runtime'),
    run: (tx, statement) => runOnPrisma8(tx as Prisma8Transaction, statement),
  },
  {
    expectedArgument: 'the `em` argument of the `em.transactional()` callback, or an EntityManager after `begin()`',
    matches: (tx) => hasMethod(tx, 'isInTransaction'),
    isTransaction: (tx) => (tx as { isInTransaction(): boolean }).isInTransaction(),
    run: (tx, statement) => (tx as { execute: QueryMethod }).execute(toQuestionMarkText(statement), statement.values),
  },
  {
    expectedArgument: 'the `manager` argument of the `dataSource.transaction()` callback, or a QueryRunner after `startTransaction()`',
    matches: (tx) => 'isTransactionActive' in tx || hasMethod(tx, 'getRepository'),
    isTransaction: (tx) => ((tx.queryRunner ?? tx) as Candidate).isTransactionActive === true,
    run: (tx, statement) => callQueryMethod(tx, 'query', statement),
  },
  {
    expectedArgument: 'the `t` argument of the `sequelize.transaction()` callback, or the transaction that this method resolves to',
    matches: (tx) => 'sequelize' in tx || hasMethod(tx, 'getQueryInterface'),
    isTransaction: (tx) => hasMethod(tx, 'commit') && !tx.finished,
    run: (tx, statement) => {
      const options = { transaction: tx, bind: [...statement.values], type: statement.isWrite ? 'UPDATE' : 'SELECT', raw: true }
      return (tx.sequelize as { query(text: string, options: object): unknown }).query(toSqlText(statement), options)
    },
  },
  {
    expectedArgument: 'the `trx` argument of the `db.transaction().execute()` callback',
    matches: (tx) => hasMethod(tx, 'selectFrom'),
    isTransaction: (tx) => tx.isTransaction === true,
    // The same object as the result of `CompiledQuery.raw()`, so Kysely need not be loaded.
    run: (tx, statement) => {
      const sql = toSqlText(statement)
      const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] }
      const compiled = { sql, parameters: [...statement.values], query, queryId: { queryId: 'halocksmith' } }
      return (tx as { executeQuery(compiled: object): unknown }).executeQuery(compiled)
    },
  },
  {
    expectedArgument: 'the `tx` argument of the `db.transaction()` callback',
    matches: (tx) => hasMethod(tx, 'execute') && 'dialect' in tx,
    isTransaction: (tx) => hasMethod(tx, 'rollback'),
    // Drizzle accepts any object with `getSQL()` and `toQuery()`, like the result of its `sql` tag, so it need not be loaded.
    run: (tx, statement) => {
      const query = { toQuery: () => ({ sql: toSqlText(statement), params: [...statement.values] }) }
      return (tx as { execute(query: object): unknown }).execute({ getSQL: () => query })
    },
  },
  {
    expectedArgument: 'the connection on which `beginTransaction()` was called',
    matches: (tx) => hasMethod(tx, 'escapeId'),
    isTransaction: (tx) => hasMethod(tx, 'beginTransaction'),
    run: (tx, statement) => callQueryMethod((tx as { promise?(): Candidate }).promise?.() ?? tx, 'query', statement),
  },
  {
    expectedArgument: 'the `trx` argument of the `knex.transaction()` callback',
    matches: (tx) => hasMethod(tx, 'raw'),
    isTransaction: (tx) => tx.isTransaction === true,
    run: (tx, statement) => (tx as { raw: QueryMethod }).raw(toQuestionMarkText(statement), statement.values),
  },
  {
    expectedArgument: 'the `sql` argument of the `sql.begin()` callback',
    matches: (tx) => hasMethod(tx, 'unsafe'),
    isTransaction: (tx) => !hasMethod(tx, 'end'),
    run: (tx, statement) => callQueryMethod(tx, 'unsafe', statement),
  },
  {
    expectedArgument: 'the client that ran BEGIN',
    matches: (tx) => hasMethod(tx, 'query'),
    isTransaction: (tx) => !('totalCount' in tx),
    run: (tx, statement) => callQueryMethod(tx, 'query', statement),
  },
]

const LIBRARY_NAMES = 'pg, postgres.js, pg-promise, mysql2, Prisma, Drizzle, Knex, Kysely, TypeORM, Sequelize or MikroORM'

/** A library-independent view of a transaction. */
export interface TransactionAdapter {
  /** Rejects with the library's own error. */
  run(statement: SqlStatement): Promise<readonly SqlRow[]>
  /** Whether a statement with a new text costs a round trip. */
  readonly cachesStatements: boolean
  /** Creates the error for an object that turns out not to be in a transaction. @param suffix ends the message */
  createNotInTransactionError(suffix?: string): LockOptionError
}

/** @throws {LockOptionError} if `value` is not a transaction of a supported library */
export function toTransactionAdapter(value: unknown): TransactionAdapter {
  return readOption('transaction', value, () => {
    const isObject = (typeof value === 'object' && value !== null) || typeof value === 'function'
    const library = isObject ? LIBRARIES.find(({ matches }) => matches(value as Candidate)) : undefined
    if (library === undefined) throw new LockOptionError('transaction', value, `must be a transaction of ${LIBRARY_NAMES}`)

    const createNotInTransactionError = (suffix = '') =>
      new LockOptionError('transaction', value, `must be an open transaction. Pass ${library.expectedArgument}${suffix}`)
    if (!library.isTransaction(value as Candidate)) throw createNotInTransactionError()

    const run = async (statement: SqlStatement) => {
      const result = await library.run(value as Candidate, statement)
      return statement.isWrite ? [] : getRows(result)
    }
    return { run, cachesStatements: library.cachesStatements === true, createNotInTransactionError }
  })
}

/**
 * Returns an ID for the result of one statement to repeat. The connection belongs to the application, and a faulty driver can return the
 * result of another query on it. The prefix keeps a library from converting the text to another type.
 */
export function createRequestId(): string {
  return `guard-${randomUUID()}`
}

/** Some libraries return an array of rows, others an object with `rows`. mysql2 returns the rows and their column definitions. */
function getRows(result: unknown): readonly SqlRow[] {
  const hasColumnDefinitions = Array.isArray(result) && result[1]?.[0]?.columnType !== undefined
  if (hasColumnDefinitions) return getRows(result[0])

  const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows
  if (!Array.isArray(rows)) throw new TypeError('The transaction did not return the result rows that guard() needs')
  return rows.map((row) => Object.values(row ?? {}))
}
