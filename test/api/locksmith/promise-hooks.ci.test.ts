import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

// Promise hooks belong to a process, and the test runner may use them too, so each test has its own process.

const PRELUDE = `
  import assert from 'node:assert/strict'
  import { AsyncLocalStorage } from 'node:async_hooks'
  import { setTimeout as sleep } from 'node:timers/promises'
  import { createLocksmith } from 'halocksmith'
  import { TestStore } from 'halocksmith/testing'

  const store = new TestStore()
  const locksmith = createLocksmith({ store, onWarning() {} })
  // The hooks keep their data in symbol properties of each new promise.
  const hasHooks = () => Object.getOwnPropertySymbols(Promise.resolve()).length > 0
  const waitUntilUnhooked = async () => {
    while (hasHooks()) await sleep(10)
  }
  // This timer fires after any check for an unused storage that is already scheduled.
  const outlastCheck = () => sleep(1_100)
  const getTimeoutMessage = (name) => locksmith.using(name, { reentrant: true, waitMs: 1 }, () => {}).then(assert.fail, ({ message }) => message)
`

/** Node.js 24 has no hooks without this flag. */
const FLAGS = Number.parseInt(process.versions.node, 10) >= 24 ? ['--no-async-context-frame'] : []

async function expectToPass(program: string): Promise<void> {
  const args = [...FLAGS, '--input-type=module', '-e', `${PRELUDE}\n${program}\nconsole.log('passed')`]
  const cwd = fileURLToPath(new URL('../../../', import.meta.url))
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, timeout: 25_000 })
  expect(stdout).toBe('passed\n')
}

test.each([
  ['using()', `await locksmith.using('a', () => assert(hasHooks()))`],
  ['a callback that throws', `await assert.rejects(locksmith.using('a', () => Promise.reject(new Error('failed'))), /failed/)`],
  ['once()', `await locksmith.once('a', { keepMs: 1_000 }, () => {})`],
  ['lead()', `await locksmith.lead('a', () => {})`],
  ['nested callbacks', `await locksmith.using('a', { reentrant: true }, () => locksmith.using('a', { reentrant: true }, () => {}))`],
  ['a callback that serializes its lock', `await locksmith.using('a', (lock) => lock.serialize())`],
  ['acquire() of several names', `const lock = await locksmith.acquire(['a', 'b'])`],
])('promise hooks are off directly after %s', (_, call) =>
  expectToPass(`
    await new Promise(setImmediate)
    assert(!hasHooks())
    ${call}
    await new Promise(setImmediate)
    assert(!hasHooks())
  `),
)

test.each([
  ['a loop of callbacks', `for (let i = 0; i < 100; i++) await locksmith.using(['a', 'b'], () => {})`],
  ['an idempotent request', `const lock = await locksmith.acquire(['a', 'b'], { owner: 'job', idempotent: true, ttlMs: 60_000 })`],
  [
    'a request for several names that fails',
    `await locksmith.acquire('b'); await assert.rejects(locksmith.acquire(['a', 'b'], { waitMs: 1 }))`,
  ],
])('promise hooks are turned off after %s', (_, call) => expectToPass(`${call}; await waitUntilUnhooked()`))

test('a loop of callbacks does not switch the hooks for each of them', () =>
  expectToPass(`
    const { disable } = AsyncLocalStorage.prototype
    let disableCount = 0
    AsyncLocalStorage.prototype.disable = function () {
      disableCount++
      disable.call(this)
    }
    for (let i = 0; i < 1_000; i++) await locksmith.using('a', () => {})
    assert(disableCount < 100)
  `))

test('a running callback keeps its context when others end, also after the hooks were off', () =>
  expectToPass(`
    await locksmith.using('first', () => {})
    await waitUntilUnhooked()
    const other = locksmith.using('other', () => {})
    await locksmith.using('a', { reentrant: true }, async () => {
      await other
      await outlastCheck()
      await locksmith.using('a', { reentrant: true, waitMs: 0 }, () => {})
    })
    await waitUntilUnhooked()
  `))

test('work that outlives its callback waits for the lock like any other request, also when the hooks are on again', () =>
  expectToPass(`
    let resume
    let message
    await locksmith.using('a', { reentrant: true }, () => {
      message = new Promise((resolve) => (resume = resolve)).then(() => getTimeoutMessage('a'))
    })
    await waitUntilUnhooked()
    await locksmith.using('a', { reentrant: true }, async () => {
      resume()
      assert.doesNotMatch(await message, /waits for itself/)
    })
  `))

test.each([
  ['a request', '{}'],
  ['an idempotent request', `{ owner: 'job', idempotent: true, ttlMs: 60_000 }`],
])('%s that waits for its second name keeps its context for deadlock detection', (_, options) =>
  expectToPass(`
    await locksmith.acquire('b')
    const waiting = locksmith.acquire(['a', 'b'], ${options})
    while ((await locksmith.query({ name: 'b' })).pending.length === 0) await sleep(1)
    await locksmith.using('other', () => {})
    await outlastCheck()
    assert(hasHooks())
    await Promise.allSettled([waiting, locksmith.close()])
    await waitUntilUnhooked()
  `),
)

test("the application's own storage keeps its value", () =>
  expectToPass(`
    const requests = new AsyncLocalStorage()
    await requests.run('request', async () => {
      await locksmith.using('a', () => {})
      await sleep(1)
      assert.equal(requests.getStore(), 'request')
    })
  `))

test('the delayed check uses no global timer, and does not keep the process alive', () =>
  expectToPass(`
    await locksmith.using('a', () => {})
    const globalDelaysMs = []
    const { setTimeout } = globalThis
    globalThis.setTimeout = (fire, delayMs) => (globalDelaysMs.push(delayMs), setTimeout(fire, delayMs))
    await locksmith.using('a', () => {})
    await locksmith.close()
    assert(!globalDelaysMs.includes(1_000))
    assert(!process.getActiveResourcesInfo().includes('Timeout'))
  `))

test('a nested request shares the lock of a long callback that follows two short ones', () =>
  expectToPass(`
    await locksmith.using('a', () => {})
    await locksmith.using('a', () => {})
    await locksmith.using('a', { reentrant: true }, async () => {
      await outlastCheck()
      await locksmith.using('a', { reentrant: true, waitMs: 0 }, () => {})
    })
  `))
