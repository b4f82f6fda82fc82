// Needs a build of better-sqlite3.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, inject, test, vi } from 'vitest'
import { getRuntimeCommand } from './command.js'
import { createProject, locatePackage } from './project.js'
import { run, userEnv } from './run.js'

// A process archives its own lock directory, from several threads, while it and other processes increment a counter under a lock.

vi.setConfig({ testTimeout: 240_000 })

// The first run compiles this driver.
beforeAll(() => locatePackage('better-sqlite3'), 900_000)

const INCREMENTS = 25
/** How many processes start at once, in each round. One that starts alone finds no file lock on the database. */
const ROUNDS = [1, 1, 2, 1]

test.for([
  ['node:sqlite', 'Node.js 24'],
  ['@photostructure/sqlite', 'Node.js 20'],
  ['better-sqlite3', 'Node.js 20'],
] as const)('neither crashes nor loses an increment with %s', async ([driver, runtime], { expect, onTestFinished }) => {
  const project = await createProject(inject('app'), driver === 'node:sqlite' ? [] : [driver])
  const data = mkdtempSync(`${project}-data-`)
  writeFileSync(join(data, 'counter'), '0')
  const [node] = getRuntimeCommand(runtime, true)

  const host = spawn(node, ['archive.mjs', data, 'host'], { cwd: project, env: userEnv() })
  onTestFinished(() => void host.kill('SIGKILL'))
  const output = { stdout: '', stderr: '' }
  for (const stream of ['stdout', 'stderr'] as const) host[stream].on('data', (chunk) => (output[stream] += chunk))
  host.stdin.on('error', () => {})
  const closed = once(host, 'close')
  await Promise.race([once(host.stdout, 'data'), closed])

  let total = 0
  try {
    for (const length of ROUNDS) {
      const counts = await Promise.all(Array.from({ length }, () => run(project, node, 'archive.mjs', data, String(INCREMENTS))))
      expect(counts.map(Number)).toEqual(Array(length).fill(INCREMENTS))
      total += length * INCREMENTS
    }
  } finally {
    host.stdin.end()
    const [code, signal] = await closed
    expect.soft({ code, signal, stderr: output.stderr }).toEqual({ code: 0, signal: null, stderr: '' })
  }
  const hostIncrements = Number(output.stdout.replace('started', ''))
  expect(hostIncrements).toBeGreaterThan(0)
  expect(Number(readFileSync(join(data, 'counter'), 'utf8'))).toBe(total + hostIncrements)
})
