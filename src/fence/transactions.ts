/** Recognizes transactions of the libraries for PostgreSQL, and runs statements in them. No library is loaded for that. */

import { readOption } from '../checks.js'
import { LockOptionError } from '../index.js'

/** A statement, split where its values belong: there is one text more than there are values. */
export interface SqlStatement {
  readonly fragments: readonly string[]
  readonly values: readonly string[]
}

/** A row by column. */
export type SqlRow = Readonly<Record<string, unknown>>

/** The caller's object. */
type Given = Readonly<Record<string, unknown>>
type Run = (text: string, values: readonly string[]) => unknown

interface LibraryAdapter {
  /** Whether the object is of this library, even if it is no transaction. */
  matches(given: Given): boolean
  /** Whether it is a transaction. If not, each statement may use another connection. */
  isTransaction(given: Given): boolean
  /** What to pass instead, for the message. */
  readonly expectedArgument: string
  run(given: Given, statement: SqlStatement): unknown
}

const isMethod = (given: Given, name: string): boolean => typeof given[name] === 'function'

/** The statement with `$1` for the first value, and so on. */
function numbered({ fragments: texts }: SqlStatement): string {
  return texts.reduce((before, text, i) => `${before}$${i}${text}`)
}

/** Calls a method that takes a text and its values. */
function call(given: Given, name: string, statement: SqlStatement): unknown {
  return (given as Record<string, Run>)[name]?.(numbered(statement), [...statement.values])
}

/** In the order in which they are tried. The last one accepts every object with a method `query`. */
const LIBRARIES: readonly LibraryAdapter[] = [
  {
    expectedArgument: 'the client that `prisma.$transaction(async (tx) => …)` passes',
    matches: (given) => isMethod(given, '$queryRawUnsafe'),
    isTransaction: (given) => !isMethod(given, '$connect'),
    run: (given, statement) =>
      (given as { $queryRawUnsafe(text: string, ...values: string[]): unknown }).$queryRawUnsafe(numbered(statement), ...statement.values),
  },
  {
    expectedArgument: 'the manager that `dataSource.transaction` passes, or a QueryRunner after `startTransaction()`',
    matches: (given) => 'isTransactionActive' in given || isMethod(given, 'getRepository'),
    isTransaction: (given) => ((given.queryRunner ?? given) as Given).isTransactionActive === true,
    run: (given, statement) => call(given, 'query', statement),
  },
  {
    expectedArgument: 'the `tx` that `db.transaction` passes',
    matches: (given) => isMethod(given, 'execute') && 'dialect' in given,
    isTransaction: (given) => isMethod(given, 'rollback'),
    // Drizzle accepts any object with getSQL() and toQuery(), like those that its `sql` makes, so that we need not load it.
    run: (given, statement) => {
      const query = { toQuery: () => ({ sql: numbered(statement), params: [...statement.values] }) }
      return (given as { execute(query: object): unknown }).execute({ getSQL: () => query })
    },
  },
  {
    expectedArgument: 'the `trx` that `knex.transaction` passes',
    matches: (given) => isMethod(given, 'raw'),
    isTransaction: (given) => given.isTransaction === true,
    run: (given, { fragments: texts, values }) => {
      const text = texts.map((one) => one.replaceAll('?', '\\?')).join('?')
      return (given as { raw: Run }).raw(text, values)
    },
  },
  {
    expectedArgument: 'the `sql` that `sql.begin` passes',
    matches: (given) => isMethod(given, 'unsafe'),
    isTransaction: (given) => !isMethod(given, 'end'),
    run: (given, statement) => call(given, 'unsafe', statement),
  },
  {
    expectedArgument: 'the client that ran BEGIN',
    matches: (given) => isMethod(given, 'query'),
    isTransaction: (given) => !('totalCount' in given),
    run: (given, statement) => call(given, 'query', statement),
  },
]

/** A transaction of any library. */
export interface TransactionAdapter {
  /** Rejects with the library's own error. */
  run(statement: SqlStatement): Promise<readonly SqlRow[]>
  /** The error for an object that turns out to be no transaction. */
  createNotInTransactionError(): LockOptionError
}

/** @throws LockOptionError it is no transaction, or of no known library */
export function toTransactionAdapter(value: unknown): TransactionAdapter {
  return readOption('transaction', value, () => {
    const isObject = (typeof value === 'object' && value !== null) || typeof value === 'function'
    const library = isObject ? LIBRARIES.find(({ matches: has }) => has(value as Given)) : undefined
    if (library === undefined)
      throw new LockOptionError('transaction', value, 'must be a transaction of pg, postgres.js, Prisma, Drizzle, Knex or TypeORM')
    const refusal = () =>
      new LockOptionError(
        'transaction',
        value,
        `must be a transaction that is under way, and this is none: pass ${library.expectedArgument}`,
      )
    if (!library.isTransaction(value as Given)) throw refusal()
    return { run: async (statement) => rowsOf(await library.run(value as Given, statement)), createNotInTransactionError: refusal }
  })
}

/** Some libraries return the rows, others an object with `rows`. */
function rowsOf(result: unknown): readonly SqlRow[] {
  const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows
  if (!Array.isArray(rows)) throw new TypeError('the transaction did not return the rows of the statement')
  return rows
}
