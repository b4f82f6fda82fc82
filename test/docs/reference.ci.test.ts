// Runs the examples of the reference and upgrade pages that are not complete programs.

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import halocksmith, { createLocksmith, type LockFunction, type Locksmith, lockNameForPath } from '../../src/index.js'
import { findCodeBlocks } from '../support/doc-examples.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { replaceInExample } from '../support/guides.js'
import { useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { V2Lock } from '../support/v2/v2-lock.js'

const AsyncFunction = (async () => {}).constructor as FunctionConstructor
const blocks = findCodeBlocks()
const redis = useRedis()
const { shell, start } = useCli(redis)

/** Returns the first code block of a page that contains `text`, with replacements. */
function findBlock(page: string, text: string, replacements: Record<string, string> = {}): string {
  const block = blocks.find(({ where, code }) => where.startsWith(`docs/${page}.md:`) && code.includes(text))
  if (block === undefined) throw new Error(`docs/${page}.md has no code block with ${text}`)
  return replaceInExample(block.code, replacements, block.where)
}

/** Runs `code` with the variables of `scope`, and resolves to the value of the expression `result`. */
const evaluate = <T>(code: string, scope: object, result = ''): Promise<T> =>
  new AsyncFunction(...Object.keys(scope), `${code}\nreturn ${result}`)(...Object.values(scope))

function open(url = `file:${createTempDir()}`): Locksmith {
  const locksmith = createLocksmith({ url })
  onTestFinished(() => locksmith.close())
  return locksmith
}

describe('api.md', () => {
  test('lockNameForPath() locks the file under every spelling of its path', async () => {
    const locksmith = open()
    const updateConfig = vi.fn(() => locksmith.tryAcquire(lockNameForPath('./config.json')))
    await evaluate(findBlock('api', "lockNameForPath('"), { locksmith, lockNameForPath, updateConfig })
    expect(updateConfig).toHaveResolvedWith(null)
  })

  test('query() lists the locks with a prefix', async () => {
    const locksmith = open()
    await locksmith.acquire(['invoice:42', 'report'])
    const result = await evaluate(findBlock('api', 'locksmith.query('), { locksmith }, '{ held, pending }')
    expect(result).toMatchObject({ held: [{ name: 'invoice:42' }], pending: [] })
  })
})

describe('errors.md', () => {
  test('the commands check the store, show a lock and release it', async () => {
    const url = `file:${createTempDir()}`
    const locksmith = open(url)
    await locksmith.acquire('invoice:42')
    const commands = findBlock('errors', 'halocksmith doctor', { 'file:.locks': url, 'release invoice:42': 'release --yes invoice:42' })
    const { code, out } = await shell(commands.replaceAll('npx ', '')).exited
    expect(code).toBe(0)
    expect(out).toMatch(RegExp(`^ok [\\s\\S]*^invoice:42[\\s\\S]*:${process.pid}\\b`, 'm'))
    expect((await locksmith.query()).held).toEqual([])
  })

  test('onWarning receives a warning', async () => {
    const warn = vi.fn()
    const code = findBlock('errors', 'onWarning', { "'file:.locks'": JSON.stringify(`file:${createTempDir()}`) })
    await using locksmith = await evaluate<Locksmith>(code, { createLocksmith, console: { warn } }, 'locksmith')
    await locksmith.tryUsing('report', { waitMs: 5_000 }, () => {})
    expect(warn.mock.calls).toEqual([['NO_EFFECT', expect.stringContaining('waitMs')]])
  })
})

test('dashboard.md: the command serves the locks of its store', async () => {
  const url = `file:${createTempDir()}`
  await open(url).acquire('invoice:42')
  const line = findBlock('dashboard', 'halocksmith dashboard', { 'npx halocksmith ': '', 'file:.locks': url })
  const command = start([...line.replace(/#.*/, '').trim().split(' '), '--port', '0'])
  const response = await fetch(new URL('locks.json', await command.waitForOutput(/^http:\S+$/m)))
  expect(await response.text()).toContain('invoice:42')
})

describe('upgrading.md', () => {
  test("both APIs exclude halocksmith 2 with protocol: 'setnx'", async () => {
    const code = findBlock('upgrading', "protocol: 'setnx'").replaceAll('redis:6379', `127.0.0.1:${redis.port}`)
    const scope = { require: () => halocksmith, createLocksmith }
    const [lock, locksmith] = await evaluate<[LockFunction, Locksmith]>(code, scope, '[lock, locksmith]')
    const oldProcess = await V2Lock.connect(redis.port, '__halocksmith:report')
    onTestFinished(async () => void (await Promise.all([lock.close(), locksmith.close(), oldProcess.close()])))

    const release = await lock('report')
    expect(await oldProcess.tryAcquire()).toBe(false)
    await release()
    expect(await locksmith.using('report', () => oldProcess.tryAcquire())).toBe(false)
    expect(await oldProcess.tryAcquire()).toBe(true)
    expect(await locksmith.tryAcquire('report')).toBeNull()
    await oldProcess.release()
  })
})
