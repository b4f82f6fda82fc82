/** Adapts the transactions and errors of the supported PostgreSQL libraries for `guard()`. Libraries are detected by shape, not loaded. */

import { readOption } from '../checks.js'
import { LockOptionError } from '../index.js'

/** A statement that is split at its parameters, so there is one more fragment than there are values. */
export interface SqlStatement {
  readonly fragments: readonly string[]
  readonly values: readonly string[]
}

export type SqlRow = Readonly<Record<string, unknown>>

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
  run(tx: Candidate, statement: SqlStatement): unknown
}

const hasMethod = (tx: Candidate, name: string): boolean => typeof tx[name] === 'function'

/** Returns the SQL text with the placeholders `$1`, `$2`, … */
function toSqlText({ fragments }: SqlStatement): string {
  return fragments.reduce((before, text, i) => `${before}$${i}${text}`)
}

/** Calls a method with the signature `(text, values)`. */
function callQueryMethod(tx: Candidate, name: string, statement: SqlStatement): unknown {
  return (tx as Record<string, QueryMethod>)[name]?.(toSqlText(statement), [...statement.values])
}

/** In detection order: Prisma, TypeORM, Drizzle, Knex, postgres.js, and last `pg`, which matches any object with a `query` method. */
const LIBRARIES: readonly LibraryAdapter[] = [
  {
    expectedArgument: 'the `tx` argument of the `prisma.$transaction()` callback',
    matches: (tx) => hasMethod(tx, '$queryRawUnsafe'),
    isTransaction: (tx) => !hasMethod(tx, '$connect'),
    run: (tx, statement) =>
      (tx as { $queryRawUnsafe(text: string, ...values: string[]): unknown }).$queryRawUnsafe(toSqlText(statement), ...statement.values),
  },
  {
    expectedArgument: 'the `manager` argument of the `dataSource.transaction()` callback, or a QueryRunner after `startTransaction()`',
    matches: (tx) => 'isTransactionActive' in tx || hasMethod(tx, 'getRepository'),
    isTransaction: (tx) => ((tx.queryRunner ?? tx) as Candidate).isTransactionActive === true,
    run: (tx, statement) => callQueryMethod(tx, 'query', statement),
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
    expectedArgument: 'the `trx` argument of the `knex.transaction()` callback',
    matches: (tx) => hasMethod(tx, 'raw'),
    isTransaction: (tx) => tx.isTransaction === true,
    run: (tx, { fragments, values }) => {
      const text = fragments.map((fragment) => fragment.replaceAll('?', '\\?')).join('?')
      return (tx as { raw: QueryMethod }).raw(text, values)
    },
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

/** A library-independent view of a transaction. */
export interface TransactionAdapter {
  /** Rejects with the library's own error. */
  run(statement: SqlStatement): Promise<readonly SqlRow[]>
  /** Creates the error for an object that turns out not to be in a transaction. */
  createNotInTransactionError(): LockOptionError
}

/** @throws {LockOptionError} if `value` is not a transaction of a supported library */
export function toTransactionAdapter(value: unknown): TransactionAdapter {
  return readOption('transaction', value, () => {
    const isObject = (typeof value === 'object' && value !== null) || typeof value === 'function'
    const library = isObject ? LIBRARIES.find(({ matches }) => matches(value as Candidate)) : undefined
    if (library === undefined)
      throw new LockOptionError('transaction', value, 'must be a transaction of pg, postgres.js, Prisma, Drizzle, Knex or TypeORM')
    const createNotInTransactionError = () =>
      new LockOptionError('transaction', value, `must be an open transaction. Pass ${library.expectedArgument}`)
    if (!library.isTransaction(value as Candidate)) throw createNotInTransactionError()
    return { run: async (statement) => getRows(await library.run(value as Candidate, statement)), createNotInTransactionError }
  })
}

/** Some libraries return an array of rows, others an object with `rows`. */
function getRows(result: unknown): readonly SqlRow[] {
  const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows
  if (!Array.isArray(rows)) throw new TypeError('The transaction did not return the result rows that guard() needs')
  return rows
}

/** The SQLSTATE for locking a row that was updated after the transaction began, at REPEATABLE READ and SERIALIZABLE. */
const SERIALIZATION_FAILURE = '40001'

/** The properties under which TypeORM, Drizzle and Prisma nest the server's error, sometimes several levels deep. */
const NESTED_ERROR_KEYS = ['driverError', 'cause', 'meta', 'driverAdapterError'] as const

/**
 * SERIALIZABLE raises the same SQLSTATE for read/write dependencies between transactions. These are unrelated to the lock, and the
 * transaction can be retried. The error's detail is never localized; Prisma exposes only the message.
 */
const DEPENDENCY_CONFLICT = /^Reason code: |read\/write dependencies/

/** No library nests errors deeper. The limit is needed because an error may be its own cause. */
const MAX_ERROR_DEPTH = 5

/** Whether the statement failed to lock a row because it was updated after the transaction began. */
export function isConcurrentUpdateError(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > MAX_ERROR_DEPTH) return false
  const { code, originalCode, detail, message, originalMessage } = error as Record<string, unknown>
  if (code === SERIALIZATION_FAILURE || originalCode === SERIALIZATION_FAILURE)
    return ![detail, message, originalMessage].some((text) => DEPENDENCY_CONFLICT.test(String(text)))
  return NESTED_ERROR_KEYS.some((key) => isConcurrentUpdateError((error as Record<string, unknown>)[key], depth + 1))
}
