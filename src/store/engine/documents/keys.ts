import { StoreFailure } from '../../store.js'

/** Escapes a lock name as in JSON: PostgreSQL rejects strings that contain NUL, and SQLite compares them only up to the first NUL. */
export function toKey(name: string): string {
  return JSON.stringify(name).slice(1, -1)
}

/** @throws StoreFailure if no name has this key */
export function fromKey(key: string): string {
  try {
    return JSON.parse(`"${key}"`)
  } catch {
    throw new StoreFailure('refused', `the name of the row ${JSON.stringify(key)} is damaged. See docs/stores.md#damaged-rows`)
  }
}
