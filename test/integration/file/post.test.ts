import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { Post } from '../../../src/store/file/post.js'
import { tempFolder } from '../../support/file/sqlite.js'

/** Messages that a process sends to its peers just before it exits. */

// Use fake timers, so that the test controls the timeout for a slow reader.
vi.mock('../../../src/util/node.js', async (original) => ({
  ...(await original<object>()),
  setTimeout: (...args: Parameters<typeof setTimeout>) => globalThis.setTimeout(...args),
  clearTimeout: (timer: NodeJS.Timeout) => globalThis.clearTimeout(timer),
}))
beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

const noop = () => {}

function createSockets(dir: string, id: string, onMessage: (line: string) => void = noop): Post {
  const sockets = new Post(dir, id, onMessage, noop)
  onTestFinished(() => sockets.close(true))
  return sockets
}

test('delivers a message if the sender flushes and then closes immediately', async () => {
  const dir = tempFolder()
  const received = new Promise<string>((resolve) => createSockets(dir, 'waiter', resolve).open(noop))
  const holder = createSockets(dir, 'holder')
  holder.send('waiter', 'it is free')
  await holder.sent()
  holder.close(true)
  expect(await received).toBe('it is free')
})

test('does not wait indefinitely for a peer that has exited or does not read', async () => {
  const dir = tempFolder()
  const silent = createServer({ pauseOnConnect: true }).listen(join(dir, 'silent.sock'))
  onTestFinished(() => void silent.close())
  await once(silent, 'listening')
  const holder = createSockets(dir, 'holder')
  holder.send('ended', 'it is free')
  for (let i = 0; i < 10; i++) holder.send('silent', 'x'.repeat(100_000))
  const sent = holder.sent()
  vi.runOnlyPendingTimers()
  await sent
})
