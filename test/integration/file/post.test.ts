import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { Post } from '../../../src/store/file/post.js'
import { tempFolder } from '../../support/file/sqlite.js'

/** What a process tells others just before it ends. */

// A test decides when the wait for a slow reader ends.
vi.mock('../../../src/util/node.js', async (original) => ({
  ...(await original<object>()),
  setTimeout: (...args: Parameters<typeof setTimeout>) => globalThis.setTimeout(...args),
  clearTimeout: (timer: NodeJS.Timeout) => globalThis.clearTimeout(timer),
}))
beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

const nothing = () => {}

function post(folder: string, id: string, heard: (line: string) => void = nothing): Post {
  const one = new Post(folder, id, heard, nothing)
  onTestFinished(() => one.close(true))
  return one
}

test('a message arrives although its sender closes at once, if it waits until all are sent', async () => {
  const folder = tempFolder()
  const heard = new Promise<string>((resolve) => post(folder, 'waiter', resolve).open(nothing))
  const holder = post(folder, 'holder')
  holder.send('waiter', 'it is free')
  await holder.sent()
  holder.close(true)
  expect(await heard).toBe('it is free')
})

test('nobody who has ended, or does not read, is waited for without end', async () => {
  const folder = tempFolder()
  const silent = createServer({ pauseOnConnect: true }).listen(join(folder, 'silent.sock'))
  onTestFinished(() => void silent.close())
  await once(silent, 'listening')
  const holder = post(folder, 'holder')
  holder.send('ended', 'it is free')
  for (let i = 0; i < 10; i++) holder.send('silent', 'x'.repeat(100_000))
  const sent = holder.sent()
  vi.runOnlyPendingTimers()
  await sent
})
