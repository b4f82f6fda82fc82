import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir, uptime } from 'node:os'
import { delimiter, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TestProject } from 'vitest/node'
import { type FoundServer, findRedisServer, type NoServer } from '../../scripts/servers/find-redis.mjs'
import { processState } from '../../scripts/servers/processes.mjs'
import { mustRunAllTests, removeProductVariables } from './environment.js'
import { unpackRedis } from './servers/unpack-redis.mjs'
import { until } from './util/until.js'

declare module 'vitest' {
  interface ProvidedContext {
    /** The Redis executable for this run, or the reason why there is none: `inject('redisProgram')`. */
    redisProgram: FoundServer | NoServer
  }
}

/** How long a server may take to exit after its owner process has exited. */
const EXIT_TIMEOUT_MS = 2_000
/** `uptime()` may be rounded to whole seconds. */
const CLOCK_TOLERANCE_MS = 2_000
const CACHE = fileURLToPath(new URL('../../node_modules/.cache/halocksmith', import.meta.url))

/**
 * Runs once before all tests and locates a Redis server. Without one, the tests that need it are skipped with the reason; in CI on Linux,
 * the run fails.
 *
 * The teardown kills any process that a test left running, and fails the run.
 */
export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  removeProductVariables(process.env)

  const redis = await provideRedis(CACHE)
  if (redis.path === null) {
    if (mustRunAllTests()) throw new Error(redis.reason)
    console.warn(`redis: ${redis.reason}`)
  }
  project.provide('redisProgram', redis)

  // With this variable, each of thousands of processes would parse certificates at startup. Only downloads need it: see `downloadEnv()`.
  if (process.env.NODE_EXTRA_CA_CERTS) process.env.HALOCKSMITH_DOWNLOAD_CA_CERTS = process.env.NODE_EXTRA_CA_CERTS
  delete process.env.NODE_EXTRA_CA_CERTS

  // Test processes inherit the variable. scripts/servers/redis-server.mjs and processes.ts write a PID file there for every process they start.
  const runDir = mkdtempSync(join(tmpdir(), 'halocksmith-run-'))
  process.env.HALOCKSMITH_RUN_DIR = runDir
  return async () => {
    delete process.env.HALOCKSMITH_RUN_DIR
    const leftovers = await until(async () => findRunningProcesses(runDir).length === 0, { timeoutMs: EXIT_TIMEOUT_MS }).then(
      () => [],
      () => findRunningProcesses(runDir),
    )
    for (const { pid } of leftovers) process.kill(pid, 'SIGKILL')
    rmSync(runDir, { recursive: true, force: true })
    if (leftovers.length > 0) {
      // Vitest prints an error thrown here, but does not fail the run.
      process.exitCode = 1
      throw new Error(`processes were left running: ${leftovers.map(({ pid, file }) => `${pid} (${file})`).join(', ')}`)
    }
  }
}

/** Finds the installed server. Otherwise unpacks Debian's into `cacheDir` and adds it to the PATH that test processes inherit. */
export async function provideRedis(cacheDir: string): Promise<FoundServer | NoServer> {
  const installed = await findRedisServer()
  if (installed.path !== null) return installed
  try {
    process.env.PATH = `${process.env.PATH}${delimiter}${await unpackRedis(cacheDir)}`
  } catch (error) {
    const { message, cause } = error as Error & { cause?: NodeJS.ErrnoException }
    const lacksApt = cause?.code === 'ENOENT' && cause.path === 'apt-get'
    if (lacksApt) return installed
    return { path: null, reason: `${installed.reason}. Unpacking Debian's package failed: ${message}` }
  }
  return findRedisServer()
}

/** Returns the running processes that have a PID file in `dir` or in one of its direct subdirectories. */
export function findRunningProcesses(dir: string): { pid: number; file: string }[] {
  const files = listDir(dir).flatMap((name) => [name, ...listDir(join(dir, name)).map((file) => join(name, file))])
  const pidFiles = files.filter((file) => file.endsWith('.pid'))
  return pidFiles.flatMap((file) => {
    try {
      const pid = Number.parseInt(readFileSync(join(dir, file), 'utf8'), 10)
      return pid > 0 && processState(pid) !== 'gone' && !isReusedPid(pid, join(dir, file)) ? [{ pid, file }] : []
    } catch {
      // The file was just removed with its directory.
      return []
    }
  })
}

/** Whether the process started after its PID file was written. In a long run, the ID of a process that has exited is assigned to another. */
function isReusedPid(pid: number, pidFile: string): boolean {
  if (process.platform !== 'linux') return false
  // Field 22 of proc_pid_stat(5), in hundredths of a second since boot. Field 2, the command name, may contain spaces.
  const startedTicks = Number(readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ').at(-1)?.split(' ')[19])
  const startedAtMs = Date.now() - uptime() * 1_000 + startedTicks * 10
  return startedAtMs > statSync(pidFile).mtimeMs + CLOCK_TOLERANCE_MS
}

/** Returns no entries if `dir` is not a directory or a test has just removed it. */
function listDir(dir: string): string[] {
  try {
    return readdirSync(dir)
  } catch {
    return []
  }
}
