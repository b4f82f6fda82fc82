/** Servers for the tests of a file. Unlike in `npm test`, a missing server fails the file. */

import { inject } from 'vitest'
import { findPostgres, NO_POSTGRES } from '../../scripts/servers/postgres-server.mjs'
import { type TestPostgres, usePostgres } from '../support/servers/postgres.js'
import type { ServerOptions } from '../support/servers/postgres-server.js'
import { type TestRedis, type UseOptions, useRedis } from '../support/servers/redis.js'

/** By default the server is not flushed between tests, so that they can run concurrently. */
export function requireRedis(options: UseOptions = {}): TestRedis {
  const program = inject('redisProgram')
  if (program.path === null) throw new Error(program.reason)
  return useRedis({ shared: true, ...options })
}

export function requirePostgres(options?: ServerOptions): TestPostgres {
  if (findPostgres() === undefined) throw new Error(NO_POSTGRES)
  return usePostgres(options)
}
