/** Finds the postgres.js package. An instance does not expose it, and cannot open a connection outside its own pool. */

import type { Socket } from 'node:net'
import { LockOptionError } from '../../../errors.js'
import { isOutOfDescriptors, optionalRequire } from '../../../util/process/optional-require.js'
import { createDescriptorFailure } from '../../failure-policy.js'
import { OptionFailure } from '../../store.js'
import type { PostgresRow } from './driver-connection.js'

const STEP = 'Pass the default export of postgres.js as in postgres: { driver: postgres }, and keep your other postgres options'
const MISSING_REASON = `is required, because the client's version of postgres.js cannot be loaded here, as in a bundle. ${STEP}`

export interface PostgresJsOptions extends Readonly<Record<string, unknown>> {
  readonly host: readonly string[]
  readonly port: readonly number[]
  readonly database?: string
  readonly path?: string | false
  /** In seconds, for each host. 0 or null for no limit. */
  readonly connect_timeout?: number | null
  readonly socket?: (options: object) => Socket | Promise<Socket>
}

/** The members of a postgres.js instance that are used here. */
export interface PostgresJs {
  readonly options: PostgresJsOptions
  unsafe(text: string, values: unknown[], options?: object): Promise<PostgresRow[] & { readonly state?: { readonly pid: number } | null }>
  typed(value: unknown, oid: number): unknown
  end(options?: object): Promise<void>
  /** Runs the queries in one transaction and one round trip. Absent in version 3. */
  batch?<Results extends unknown[]>(queries: { [I in keyof Results]: Promise<Results[I]> }): Promise<Results>
}

/** The package's default export. With `min: 0`, an instance does not connect until its first query. */
export type PostgresJsFactory = (urlOrOptions: string | object, options?: object) => PostgresJs

export function isPostgresJs(client: unknown): client is PostgresJs {
  const candidate = client as Partial<PostgresJs>
  return typeof client === 'function' && typeof candidate.unsafe === 'function' && Array.isArray(candidate.options?.host)
}

export function isVersion3(options: PostgresJsOptions): boolean {
  return !('unref_sockets' in options)
}

/** @throws LockOptionError unless `postgres.driver` is undefined, or is the package of `client` */
export function checkDriverOption(driver: unknown, client: unknown): PostgresJsFactory | undefined {
  if (driver === undefined) return undefined
  if (!isPostgresJs(client)) throw new LockOptionError('postgres.driver', driver, 'requires a postgres.js instance as client')
  if (isPackageFor(client.options, driver)) return driver
  throw new LockOptionError('postgres.driver', driver, `must be the function that has created the client. ${STEP}`)
}

/**
 * Returns a function that returns the package. If the process has no free file descriptor now, each connection attempt looks again.
 *
 * @throws LockOptionError if it was not passed, and is not installed
 */
export function selectPackage(options: PostgresJsOptions, passed?: PostgresJsFactory): () => PostgresJsFactory {
  try {
    const found = passed ?? loadPackage(options)
    return () => found
  } catch (error) {
    if (error instanceof OptionFailure) throw new LockOptionError(error.option, error.value, error.reason)
    return () => loadPackage(options)
  }
}

function loadPackage(options: PostgresJsOptions): PostgresJsFactory {
  const { loaded, error } = optionalRequire('postgres')
  if (isPackageFor(options, loaded)) return loaded
  throw isOutOfDescriptors(error)
    ? createDescriptorFailure('postgres', error)
    : new OptionFailure('postgres.driver', undefined, MISSING_REASON)
}

/** Another major version cannot use the client's parsed options. An instance, or a function that returns one, has no `toCamel`. */
function isPackageFor(options: PostgresJsOptions, value: unknown): value is PostgresJsFactory {
  return typeof value === 'function' && 'toCamel' in value && isVersion3(value({ min: 0 }).options) === isVersion3(options)
}
