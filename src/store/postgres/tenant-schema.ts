/**
 * Finds the settings that select a schema. All schemas use one lock table, so tenants with a schema each would share their locks and cached
 * results. Separating them here would move the locks during a rolling deploy, so such a setting requires a prefix or a table.
 */

import { LockOptionError } from '../../errors.js'
import { OptionFailure } from '../store.js'
import { simplify } from '../url-parameters.js'

/** Connection parameters by name, as in a URL. */
export type ConnectionParameters = Readonly<Record<string, unknown>>

/** The simplified names of Prisma, postgres.js and JDBC. */
const SCHEMA_PARAMETERS = ['schema', 'searchpath', 'currentschema']
/** In the server's command-line options, a backslash escapes a space. */
const SEARCH_PATH_OPTION = /search[_-]path=((?:\\.|\S)*)/gi
/** These entries of a search path say nothing about a tenant. */
const IMPLICIT_SCHEMA = /^(\$user|pg_.*|)$/
/** Supabase and Heroku add the last two to the search path. */
const SHARED_SCHEMAS = ['public', 'extensions', 'heroku_ext']

/**
 * Returns an expression for the search path if it is specific to the role or the connection, and otherwise NULL. That of a server or
 * database is the same for all tenants. Behind a pooler, a session's setting may be left over from another client.
 */
export function buildSearchPathSql(isDirect: boolean): string {
  const sources = `'user', 'database user', 'client'${isDirect ? ", 'session'" : ''}`
  return `(SELECT setting FROM pg_settings WHERE name = 'search_path' AND source IN (${sources}))`
}

/** @throws LockOptionError if a parameter names a schema */
export function rejectSchemaParameters(parameters: ConnectionParameters): void {
  for (const [name, value] of Object.entries(parameters)) {
    const schemas = getSearchPaths(name, `${value ?? ''}`).flatMap(listSchemas)
    if (schemas.every((schema) => SHARED_SCHEMAS.includes(schema))) continue

    const source = name === 'options' && value === process.env.PGOPTIONS ? 'PGOPTIONS' : `the connection parameter ${name}`
    throw new LockOptionError('prefix', undefined, formatReason(source))
  }
}

/**
 * Only the first schema counts, because hosts and extensions append theirs to the path of a role.
 *
 * @param searchPath the value of {@link buildSearchPathSql}
 * @throws OptionFailure if it selects a schema
 */
export function rejectSearchPath(searchPath: string): void {
  const [schema = 'public'] = listSchemas(searchPath)
  if (SHARED_SCHEMAS.includes(schema)) return
  throw new OptionFailure('prefix', undefined, formatReason('the search_path of the role or connection'))
}

function getSearchPaths(name: string, value: string): string[] {
  if (name === 'options') return [...value.matchAll(SEARCH_PATH_OPTION)].map(([, path = '']) => path)
  return SCHEMA_PARAMETERS.includes(simplify(name)) ? [value] : []
}

function listSchemas(searchPath: string): string[] {
  const names = searchPath.toLowerCase().replace(/["'\\\s]/g, '')
  return names.split(',').filter((name) => !IMPLICIT_SCHEMA.test(name))
}

function formatReason(source: string): string {
  return (
    `is required, because ${source} selects a schema, and all schemas share their locks and cached results. Give each tenant its own ` +
    "prefix. To keep the current locks, pass prefix: '__halocksmith:', or --prefix __halocksmith: on the command line"
  )
}
