import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterEach, describe, expect, inject, test, vi } from 'vitest'
import { useRedis } from '../support/servers/redis.js'
import { read } from '../tidy/project-files.js'
import { runNode, userEnv } from './run.js'

// Runs the documented testing examples against the packed package in each test runner.

interface RunResult {
  readonly passed: number
  readonly failed: number
  readonly output: string
}

interface Runner {
  readonly name: string
  /** The documented tests for this runner. */
  readonly examples: readonly string[]
  readonly extension: string
  /** Adapts the store suite example, which is written for node:test, to this runner. */
  translate(example: string): string
  /** Ways to fake timers and other globals in this runner: the preamble, and the code that installs and restores the fake timers. */
  readonly fakeTimers: Readonly<Record<string, readonly [head: string, stop: string, goOn: string]>>
  run(file: string): Promise<RunResult>
}

/** The guide to testing applications, and the guide to the conformance suites for stores and client adapters. */
const [GUIDE, CONFORMANCE] = [read('docs/testing.md'), read('docs/custom-stores.md')]
const getCodeBlocks = (text: string, fence: string): string[] =>
  [...text.matchAll(/^```(.*)\n([\s\S]*?)^```/gm)].filter(([, info]) => info === fence).map(([, , code]) => code as string)

const suite = read('examples/custom-store/lock-store.test.mjs')
const adaptSuiteLoop = (example: string): string => example.replace(/^for \(.*\n/m, getCodeBlocks(CONFORMANCE, 'js').at(-1) as string)

/** Returns a runner's output whether it passes or fails. */
const captureOutput = (app: string, ...args: string[]): Promise<string> => runNode(app, ...args).catch((error) => error.message)
const parseJsonReport = (output: string): RunResult => {
  const { numPassedTests: passed, numFailedTests: failed } = JSON.parse(/^\{.*\}$/m.exec(output)?.[0] ?? 'null') ?? {}
  return { passed, failed, output }
}
const vitest = join(dirname(createRequire(import.meta.url).resolve('vitest/package.json')), 'vitest.mjs')

/** The default of Jest and Vitest is 5 s, which on a busy machine catches more than hangs. */
const TIMEOUT_FLAG = '--testTimeout=60000'
const JEST = ['../node_modules/jest/bin/jest.js', TIMEOUT_FLAG]

const IMPORT = "import { createLocksmith } from 'halocksmith'"
/** Kept separate from the rest of the pragma, which vitest would otherwise apply to this file. */
const ENVIRONMENT = 'environment jsdom'
const REQUIRE = "const { createLocksmith } = require('halocksmith')"

const RUNNERS: Runner[] = [
  {
    name: 'node:test',
    examples: getCodeBlocks(GUIDE, 'js run'),
    extension: '.mjs',
    translate: (example) => example,
    fakeTimers: {
      'mock.timers': [`import { mock, test } from 'node:test'\n${IMPORT}`, 'mock.timers.enable()', 'mock.timers.reset()'],
      sinon: [
        `import { test } from 'node:test'\nimport sinon from 'sinon'\n${IMPORT}`,
        'const fake = sinon.useFakeTimers()',
        'fake.restore()',
      ],
    },
    async run(file) {
      const output = await captureOutput(inject('appWithTools'), '--test', '--test-reporter=tap', file)
      const count = (label: string): number => Number(new RegExp(`^# ${label} (\\d+)$`, 'm').exec(output)?.[1])
      return { passed: count('pass'), failed: count('fail'), output }
    },
  },
  {
    name: 'vitest',
    examples: getCodeBlocks(GUIDE, 'js vitest'),
    extension: '.test.mjs',
    translate: (example) => adaptSuiteLoop(example.replace('node:test', 'vitest')),
    fakeTimers: { vi: [`import { test, vi } from 'vitest'\n${IMPORT}`, 'vi.useFakeTimers()', 'vi.useRealTimers()'] },
    run: async (file) => parseJsonReport(await captureOutput(inject('appWithTools'), vitest, 'run', '--reporter=json', TIMEOUT_FLAG, file)),
  },
  {
    name: 'jest',
    examples: [read('examples/jest/report.test.js')],
    extension: '.test.js',
    translate: (example) =>
      adaptSuiteLoop(example.replace(/^import .* 'node:test'\n/m, '')).replace(/^import (.*) from (.*)$/gm, 'const $1 = require($2)'),
    fakeTimers: {
      jest: [REQUIRE, 'jest.useFakeTimers()', 'jest.useRealTimers()'],
      'jest in jsdom': [`/** @jest-${ENVIRONMENT} */\n${REQUIRE}`, 'jest.useFakeTimers()', 'jest.useRealTimers()'],
    },
    run: async (file) => parseJsonReport(await captureOutput(inject('appWithTools'), ...JEST, '--json', file)),
  },
]

const redis = useRedis()
afterEach(() => void vi.unstubAllEnvs())

describe.each(RUNNERS)('$name', ({ examples, extension: ending, translate, fakeTimers: replaced, run }) => {
  const runText = (name: string, text: string): Promise<RunResult> => {
    writeFileSync(join(inject('appWithTools'), `${name}${ending}`), text)
    return run(`${name}${ending}`)
  }

  test('runs the examples of the guide', async () => {
    expect(examples).not.toEqual([])
    for (const [i, example] of examples.entries()) {
      const { passed, failed, output } = await runText(`guide${i}`, example)
      expect(failed, output).toBe(0)
      expect(passed).toBeGreaterThan(0)
    }
  })

  test.each(Object.entries(replaced))('fake timers do not affect server locks: %s', async (name, [preamble, install, restore]) => {
    vi.stubEnv('REDIS_URL', redis.url)
    const { passed, output } = await runText(
      `replaced by ${name}`.replaceAll(/\W/g, '-'),
      `${preamble}\n${createServerTest(install, restore)}`,
    )
    expect(passed, output).toBe(1)
  })

  test('runs the store conformance suite', async () => {
    const { passed, failed, output } = await runText('store', translate(suite))
    expect(failed, output).toBe(0)
    expect(passed).toBeGreaterThan(100)
  })

  test('reports the failing case for a faulty store', async () => {
    const broken = translate(suite).replace('new MemoryStore(', 'new Forgiving(')
    const { passed, failed, output } = await runText('broken', `${broken}\n${FAULTY_STORE}`)
    expect(output).toContain(/^✖ (.*)$/m.exec(CONFORMANCE)?.[1])
    expect(failed).toBeGreaterThan(0)
    expect(passed).toBeGreaterThan(100)
  })
})

// Node.js 22 is the version whose SQLite is experimental.
test('Jest reports no open handle after close(), and no warning about SQLite', async () => {
  const app = inject('appWithTools')
  writeFileSync(
    join(app, 'handles.test.js'),
    `${REQUIRE}
    test.each(['file:jest-locks', '${redis.url}'])('%s', async (url) => {
      const locksmith = createLocksmith({ url })
      await Promise.all([locksmith.using('k', () => {}), locksmith.using('k', () => {})])
      await locksmith.close()
    })`,
  )
  const args = [...JEST, '--detectOpenHandles', 'handles.test.js']
  const { stderr } = await promisify(execFile)(inject('runtimes')['Node.js 22'], args, { cwd: app, env: userEnv() })
  expect(stderr).toContain('2 passed')
  expect(stderr).not.toMatch(/open handle|Warning/)
})

/** Returns a test that uses locks with fake timers and after restoring them. Its AbortSignal comes from the test environment. */
const createServerTest = (install: string, restore: string): string => `
test('locks on a server', async () => {
  const locksmith = createLocksmith({ url: process.env.REDIS_URL })
  const lock = await locksmith.acquire('held', { ttlMs: 5000 })
  ${install}
  await locksmith.using('k', () => {})
  const taken = await locksmith.acquire('held', { waitMs: 5500 }).catch((error) => error.code)
  if (taken !== 'LOCK_TIMEOUT') throw new Error('it is taken: ' + taken)
  ${restore}
  const abort = new AbortController()
  const waiting = locksmith.acquire('held', { signal: abort.signal })
  abort.abort('enough')
  if ((await waiting.catch((reason) => reason)) !== 'enough') throw new Error('not aborted')
  lock.assertHeld()
  await locksmith.close()
})
`

/** A faulty store whose renewals never report a lost lock. */
const FAULTY_STORE = `
class Forgiving extends MemoryStore {
  async renew(name, id, ttlMs, ...others) {
    const reply = await super.renew(name, id, ttlMs, ...others)
    return reply.status === 'lost' ? { status: 'held', validUntilMs: this.clock.now() + ttlMs } : reply
  }
}
`
