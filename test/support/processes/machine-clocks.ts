import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, vi } from 'vitest'

/** The clock offsets of a process, in ms. */
export interface ClockOffsets {
  /** Time spent suspended, which the monotonic clock does not count. */
  readonly slept?: number
  /** Time for which a virtual machine was paused. Only the wall clock, corrected afterward, reflects it. */
  readonly paused?: number
  /** How far the wall clock is ahead. */
  readonly wall?: number
}

export interface MachineClocks {
  /** For the processes that are to have these clocks. */
  readonly env: Record<string, string>
  /** Every process sees the new time once this has returned. */
  set(state: ClockOffsets): void
}

const SOURCE = fileURLToPath(new URL('machine-clocks.c', import.meta.url))

/** Valkey 9.1 reads the wall clock at most once a millisecond, and counts the CPU's ticks in between. */
const MAX_READING_AGE_MS = 2

/** Lets tests stop or step the clocks of child processes. The file's tests are skipped without Linux and gcc. */
export function useMachineClocks(): MachineClocks {
  const clocks = { env: {}, set }
  let dir = ''
  let skipReason: string | undefined
  function set({ slept = 0, paused = 0, wall = 0 }: ClockOffsets): void {
    writeFileSync(join(dir, 'clocks'), new BigInt64Array([slept, paused, wall].map(BigInt)), { flag: 'r+' })
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, MAX_READING_AGE_MS)
  }
  beforeAll(() => {
    dir = mkdtempSync(join(tmpdir(), 'halocksmith-clocks-'))
    // PostgreSQL may run as another user.
    chmodSync(dir, 0o755)
    writeFileSync(join(dir, 'clocks'), Buffer.alloc(24))
    try {
      execFileSync('gcc', ['-D_GNU_SOURCE', '-O1', '-Wall', '-shared', '-fPIC', '-o', join(dir, 'clocks.so'), SOURCE])
    } catch (error) {
      if (process.platform === 'linux' && (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      skipReason = 'needs Linux and gcc to fake the clocks of a process'
    }
    Object.assign(clocks.env, { LD_PRELOAD: join(dir, 'clocks.so'), CLOCKS: join(dir, 'clocks') })
  })
  beforeEach(({ skip }) => {
    if (skipReason !== undefined) skip(skipReason)
    set({})
  })
  afterAll(() => rmSync(dir, { recursive: true }))
  return clocks
}

/** Gives the clocks to the servers that `start` spawns. */
export function startWithClocks<Server>({ env }: MachineClocks, start: () => Promise<Server>): Promise<Server> {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  return start().finally(vi.unstubAllEnvs)
}
