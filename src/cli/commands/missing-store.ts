/** Keeps the commands that only inspect locks from creating a store. A missing store often means a wrong working directory. */

import type { Locksmith, QueryFilter } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { resolveStoreOptions } from '../../store/factory.js'
import { processWarnings } from '../../warnings.js'
import { printMessage } from '../output/terminal.js'

type Snapshot = Awaited<ReturnType<Locksmith['query']>>

/** If the options select a store that does not exist, returns a message that says so. */
export function describeMissingStore(options: LocksmithOptions): string | undefined {
  const { provider, settings } = resolveStoreOptions(ALL_STORES, options, processWarnings)
  return provider.describeMissing?.(settings)
}

/** Prints a message to stderr if the store is missing, and returns whether it is. That is not an error: the first lock creates the store. */
export function reportMissingStore(options: LocksmithOptions): boolean {
  const message = describeMissingStore(options)
  if (message !== undefined) printMessage(`${message}. If you expected locks, check the URL and the working directory`)
  return message !== undefined
}

/** Queries the store once. A missing store is reported, and has no locks. */
export async function queryOrReport(locksmith: Locksmith, options: LocksmithOptions, filter: QueryFilter): Promise<Snapshot> {
  return reportMissingStore(options) ? { held: [], pending: [] } : locksmith.query(filter)
}

/** Queries the store for a live view, which shows the error until the store exists. @throws Error if the store is missing */
export async function queryExisting(locksmith: Locksmith, options: LocksmithOptions, filter?: QueryFilter): Promise<Snapshot> {
  const message = describeMissingStore(options)
  if (message !== undefined) throw new Error(message)
  return locksmith.query(filter)
}
