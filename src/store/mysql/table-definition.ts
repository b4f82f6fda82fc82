/**
 * Checks a lock table that an administrator may have created or altered. The server reports none of these faults itself: without a unique
 * name, every insert succeeds, and `IGNORE` or a non-strict `sql_mode` truncates what does not fit. What the server does not
 * describe is unknown, and is never a defect.
 */

import type { RecordWrite } from '../engine/records/backend.js'

const NUMBER_COLUMNS = ['version', 'held_until', 'expires_at', 'reserved_until', 'reserved_by', 'yields_before']
/** Versions and times have up to this many decimal digits. */
const NUMBER_DIGITS = 15
/** They run each statement atomically and keep their rows, but have no row locks, and a cluster does not replicate them. */
const TABLE_LOCKING_ENGINES = ['MyISAM', 'Aria']
const RECREATE = 'Stop all processes that use it, and drop it or create it as docs/mysql.md#lock-table shows'

interface Column {
  readonly name: string
  readonly type: string
  /** `binary` unless the column holds text. */
  readonly charset: string
  /** In characters for `CHAR` and `VARCHAR`, in digits before the point for numbers, and otherwise in bytes. Infinite if unknown. */
  readonly length: number
}

export interface TableDefinition {
  /** Empty for a view. */
  readonly engine: string
  readonly lacksTransactions: boolean
  readonly lacksUniqueName: boolean
  readonly columns: readonly Column[]
}

/**
 * Returns the select list for {@link parseDefinition}. Any privilege on the table is enough for it. It has no empty literal, which MariaDB's
 * `EMPTY_STRING_IS_NULL` turns into NULL, and no `GROUP_CONCAT()`, which `group_concat_max_len` truncates.
 *
 * @param table quoted, with its database
 */
export function buildDefinitionSql(table: string): string {
  const [database, name] = table
    .slice(1, -1)
    .split('`.`')
    .map((part) => `_utf8 x'${Buffer.from(part.replaceAll('``', '`')).toString('hex')}'`)
  const fromView = (view: string) => `FROM information_schema.${view} WHERE table_schema = ${database} AND table_name = ${name}`
  const isAmong = (condition: string) => `column_name IN (SELECT column_name ${fromView('columns')} AND ${condition})`

  const numbers = NUMBER_COLUMNS.map((column) => `'${column}'`)
  const followsName = "(column_name = 'name' OR COALESCE(generation_expression REGEXP '^[^`]*(`name`[^`]*)+$', 0))"
  // A default that is a literal, or the end of the current row's period in a system-versioned table.
  const isConstant = `COALESCE((LENGTH(extra) = 0 OR extra = 'INVISIBLE') AND column_name NOT IN ('value', ${numbers})
    AND column_default NOT REGEXP '[(@\`]|^NULL$|^CURRENT_', 0) OR COALESCE(generation_expression = 'ROW END', 0)`
  const varies = `column_name IS NULL OR ${isAmong(`NOT (${followsName} OR ${isConstant})`)}`
  const keysWith = (condition: string) => `SELECT index_name ${fromView('statistics')} AND non_unique = 0 AND (${condition})`
  const hasUniqueName = `EXISTS (${keysWith(isAmong(followsName))} AND index_name NOT IN (${keysWith(varies)}))`
  // If the server lists no index, only the column tells whether there is a key.
  const knowsKeys = `EXISTS (SELECT 1 ${fromView('statistics')})
    OR EXISTS (SELECT 1 ${fromView('columns')} AND column_name = 'name' AND column_key NOT IN ('PRI', 'UNI'))`

  const length = 'COALESCE(character_maximum_length, numeric_precision - COALESCE(numeric_scale, 0))'
  const column = `CONCAT_WS(' ', LOWER(column_name), data_type, COALESCE(character_set_name, 'binary'), ${length})`
  const columns = ['name', 'value', ...NUMBER_COLUMNS].map((each) => `MAX(CASE WHEN column_name = '${each}' THEN ${column} END)`)
  const engine = `(SELECT MAX(engine) ${fromView('tables')})`
  return `${engine},
    (SELECT MAX(transactions) FROM information_schema.engines WHERE engine = ${engine}),
    CASE WHEN ${hasUniqueName} THEN 1 WHEN ${knowsKeys} THEN 0 END,
    (SELECT CONCAT_WS(',', ${columns}) ${fromView('columns')})`
}

/** Returns undefined if the server does not describe the table. */
export function parseDefinition(values: readonly unknown[]): TableDefinition | undefined {
  const [engine = '', hasTransactions, hasUniqueName, columnList = ''] = values.map((value) => `${value ?? ''}`)
  const columns = columnList.split(',').flatMap((column) => {
    const [, name, type = '', charset = '', length] = /^(\w+) (\w+).*? ([a-z]\w*)(?: (\d+))?$/.exec(column.toLowerCase()) ?? []
    return name === undefined ? [] : { name, type, charset, length: Number(length ?? Number.POSITIVE_INFINITY) }
  })
  if (columns.length === 0) return undefined
  return { engine, lacksTransactions: hasTransactions === 'NO', lacksUniqueName: hasUniqueName === '0', columns }
}

/** Returns why the table could grant a lock twice, with the remedy, as the predicate of a sentence. */
export function findDefect(definition: TableDefinition, isMultiPrimary: boolean): string | undefined {
  const { engine, lacksTransactions, lacksUniqueName, columns } = definition
  if (lacksTransactions && (isMultiPrimary || !TABLE_LOCKING_ENGINES.includes(engine))) {
    return `has the engine ${engine}, which can lose locks. Convert it with ALTER TABLE … ENGINE=InnoDB`
  }
  if (lacksUniqueName) return `has no unique key on the column name alone, so a lock could have several holders. ${RECREATE}`
  const column = columns.find((each) => !(NUMBER_COLUMNS.includes(each.name) ? holdsNumbers(each) : holdsText(each)))
  return column && `has a column ${column.name} of type ${column.type}, which would change the values of locks. ${RECREATE}`
}

/** Like {@link findDefect}, for a record that a column would truncate or convert. */
export function findMisfit({ columns }: TableDefinition, { key, value }: Pick<RecordWrite, 'key' | 'value'>): string | undefined {
  const column = columns.find((each) => (each.name === 'name' && !fits(each, key)) || (each.name === 'value' && !fits(each, value)))
  if (column === undefined) return undefined
  const type = column.name === 'name' ? 'VARBINARY(3072)' : 'MEDIUMBLOB'
  return `cannot store this lock, because of the size or character set of its column ${column.name}. Change that column to ${type}`
}

function holdsNumbers(column: Column): boolean {
  return (['bigint', 'decimal', 'double'].includes(column.type) || holdsText(column)) && column.length >= NUMBER_DIGITS
}

/** `BINARY` pads its values, and the excluded character sets do not contain ASCII. */
function holdsText({ type, charset }: Column): boolean {
  return /(char|varbinary|blob|text)$/.test(type) && !/^(ucs2|utf16|utf32)/.test(charset)
}

function fits({ type, charset, length }: Column, text: string): boolean {
  if (!canEncode(charset, text)) return false
  if (Buffer.byteLength(text) <= length) return true

  const isLengthInCharacters = type.endsWith('char')
  return isLengthInCharacters && [...text].length <= length
}

function canEncode(charset: string, text: string): boolean {
  if (charset === 'binary' || charset === 'utf8mb4') return true
  // `utf8` and `utf8mb3` have at most three bytes per character.
  if (charset.startsWith('utf8')) return !/[\u{10000}-\u{10ffff}]/u.test(text)
  return !/\P{ASCII}/u.test(text)
}
