/** For imitations of a transaction, whose results must repeat the ID in each statement of `guard()`. */

export function findRequestId(sql: string, values: readonly unknown[]): string {
  return /'(guard-[\w-]+)'/.exec(sql)?.[1] ?? `${values.at(-1)}`
}

/** Returns the result of PostgreSQL for a statement that has selected these rows. */
export function withRequestId(rows: readonly object[], id: string): object[] {
  if (rows.length === 0) return [{ value: null, request: id }]
  return rows.map((row) => ({ ...row, request: id }))
}
