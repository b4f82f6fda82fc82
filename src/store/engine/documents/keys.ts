/** Escapes a lock name as in JSON: PostgreSQL rejects strings that contain NUL, and SQLite compares them only up to the first NUL. */
export function toKey(name: string): string {
  return JSON.stringify(name).slice(1, -1)
}

export function fromKey(key: string): string {
  return JSON.parse(`"${key}"`)
}
