import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TestProject } from 'vitest/node'
import { type FoundServer, findRedisServer, type NoServer } from '../../scripts/find-redis.mjs'
import { processState } from '../../scripts/processes.mjs'
import { unpackRedis } from './servers/unpack-redis.mjs'
import { until } from './util/until.js'

declare module 'vitest' {
  interface ProvidedContext {
    /** The server program that this run uses, or why there is none: `inject('redisProgram')`. */
    redisProgram: FoundServer | NoServer
  }
}

/** How long a server may take to end after the process that it belonged to. */
const END_MS = 2_000
const CACHE = fileURLToPath(new URL('../../node_modules/.cache/halocksmith', import.meta.url))

/**
 * Runs once, before all tests, and looks for a Redis server. Without one, the tests that need it are skipped with the reason; in CI the
 * run fails.
 *
 * After all tests it fails the run if a process is left that a test has started, and ends it.
 */
export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  const found = await provideRedis(CACHE)
  if (found.path === null) {
    if (process.env.CI) throw new Error(found.reason)
    console.warn(`redis: ${found.reason}`)
  }
  project.provide('redisProgram', found)

  // Test processes inherit it; scripts/redis-server.mjs and processes.ts leave a note there of every process that they start.
  const runFolder = mkdtempSync(join(tmpdir(), 'halocksmith-run-'))
  process.env.HALOCKSMITH_RUN_FOLDER = runFolder
  return async () => {
    delete process.env.HALOCKSMITH_RUN_FOLDER
    const leftovers = await until(async () => processesOf(runFolder).length === 0, { timeoutMs: END_MS }).then(
      () => [],
      () => processesOf(runFolder),
    )
    for (const { pid } of leftovers) process.kill(pid, 'SIGKILL')
    rmSync(runFolder, { recursive: true, force: true })
    if (leftovers.length > 0) {
      // vitest only prints what is thrown here.
      process.exitCode = 1
      throw new Error(`processes were left running: ${leftovers.map(({ pid, file }) => `${pid} (${file})`).join(', ')}`)
    }
  }
}

/** The installed server, or else Debian's, unpacked into `cacheFolder` and added to the PATH that test processes inherit. */
export async function provideRedis(cacheFolder: string): Promise<FoundServer | NoServer> {
  const installed = await findRedisServer()
  if (installed.path !== null) return installed
  try {
    process.env.PATH = `${process.env.PATH}${delimiter}${await unpackRedis(cacheFolder)}`
  } catch (error) {
    return { path: null, reason: `${installed.reason}. Unpacking Debian's package failed: ${(error as Error).message}` }
  }
  return findRedisServer()
}

/** The processes that are noted in `folder`, or in a folder there, and still run. */
export function processesOf(folder: string): { pid: number; file: string }[] {
  const files = filesIn(folder).flatMap((name) => [name, ...filesIn(join(folder, name)).map((file) => join(name, file))])
  const notes = files.filter((file) => file.endsWith('.pid'))
  return notes.flatMap((file) => {
    try {
      const pid = Number.parseInt(readFileSync(join(folder, file), 'utf8'), 10)
      return pid > 0 && processState(pid) !== 'gone' ? [{ pid, file }] : []
    } catch {
      // It was just removed with its folder.
      return []
    }
  })
}

/** None where it is no folder, or is one that a test has just removed. */
function filesIn(folder: string): string[] {
  try {
    return readdirSync(folder)
  } catch {
    return []
  }
}
