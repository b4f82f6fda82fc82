/** Rewrites a statement so that its reply starts with the ID of the request. */

/** Quoted text, a parenthesis, or the first word of a command that can return rows. */
const TOKENS = /'[^']*'|"[^"]*"|[()]|\b(?:SELECT|INSERT|UPDATE|DELETE)\b/g

/**
 * Returns a statement with the same effect and one column. Its first row is the ID, and each further row is a row of `sql` as JSON.
 *
 * - The ID has a row of its own, so that it also identifies an empty result.
 * - JSON includes the names of the columns. A driver keeps those of a prepared statement from an earlier reply, which had no ID.
 * - The server allows a `WITH` clause that writes only at the top level, so the command becomes the last query of that clause.
 *
 * @param sql a `SELECT`, or a write with `RETURNING`. It may start with a comment and a `WITH` clause
 * @param idSql a literal or a parameter
 * @returns undefined for another command, such as `DO`, which cannot return rows
 */
export function addRequestId(sql: string, idSql: string): string | undefined {
  const commandIndex = findCommand(sql)
  if (commandIndex === undefined) return undefined

  const head = sql.slice(0, commandIndex).trimEnd()
  const hasWithClause = head.endsWith(')')
  const withClause = `${head}${hasWithClause ? ',' : ' WITH'} reply AS MATERIALIZED (${sql.slice(commandIndex)})`
  return `${withClause} SELECT ${idSql}::text AS reply UNION ALL SELECT row_to_json(reply.*)::text FROM reply`
}

/** Returns the index of the first command outside quotes and parentheses. */
function findCommand(sql: string): number | undefined {
  let depth = 0
  for (const { 0: token, index } of sql.matchAll(TOKENS)) {
    if (token === '(') {
      depth += 1
    } else if (token === ')') {
      depth -= 1
    } else if (depth === 0 && /^\w/.test(token)) {
      return index
    }
  }
  return undefined
}
