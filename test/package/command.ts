import { dirname, join } from 'node:path'
import { inject } from 'vitest'
import type { Runtime } from './install-runtimes.js'

/** The runtimes that run the README's example and are tested against each other. Node.js 22 and 26 have rows in setups.ts. */
export const RUNTIMES = ['Node.js 20', 'Node.js 24', 'Bun', 'Deno'] as const satisfies Runtime[]

/** The permissions that docs/runtimes.md lists. */
const DENO_FLAGS = ['--allow-net', '--allow-env', '--allow-sys']
const DENO_FILE_FLAGS = ['--allow-read', '--allow-write']

Object.assign(process.env, { DENO_DIR: join(dirname(inject('app')), 'deno-cache'), DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' })

/** The executable and flags that run a program. */
export function getRuntimeCommand(runtime: Runtime, usesFiles: boolean): [string, ...string[]] {
  const flags = { Bun: ['--no-install'], Deno: ['run', ...DENO_FLAGS, ...(usesFiles ? DENO_FILE_FLAGS : [])] }
  return [inject('runtimes')[runtime], ...(flags[runtime as keyof typeof flags] ?? [])]
}

/** Only Node.js 20 gets the SQLite driver that the README names. The other runtimes must work without it. */
export const getSqliteDriver = (runtime: Runtime): string[] => (runtime === 'Node.js 20' ? ['@photostructure/sqlite'] : [])
