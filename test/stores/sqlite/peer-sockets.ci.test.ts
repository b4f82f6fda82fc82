import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { PeerSockets } from '../../../src/store/sqlite/peers/peer-sockets.js'
import { createTempDir } from '../../support/file/temp-dir.js'

/** Messages that a process sends to its peers just before it exits. */

// Use fake timers, so that the test controls the timeout for a slow reader.
vi.mock('../../../src/util/time/native-timers.js', async (original) => ({
  ...(await original<object>()),
  setTimeout: (...args: Parameters<typeof setTimeout>) => globalThis.setTimeout(...args),
  clearTimeout: (timer: NodeJS.Timeout) => globalThis.clearTimeout(timer),
}))
beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

const noop = () => {}

function createSockets(dir: string, id: string, onMessage: (line: string) => void = noop): PeerSockets {
  const sockets = new PeerSockets(dir, id, onMessage, noop)
  onTestFinished(() => sockets.close(true))
  return sockets
}

test('delivers a message if the sender flushes and then closes immediately', async () => {
  const dir = createTempDir()
  const received = new Promise<string>((resolve) => createSockets(dir, 'waiter', resolve).listen(noop))
  const holder = createSockets(dir, 'holder')
  void holder.send('waiter', 'it is free')
  await holder.flush()
  holder.close(true)
  expect(await received).toBe('it is free')
})

test('delivers a message if the sender stalls for longer than the timeout before it has connected', async () => {
  const dir = createTempDir()
  const received = new Promise<string>((resolve) => createSockets(dir, 'waiter', resolve).listen(noop))
  const holder = createSockets(dir, 'holder')
  // Continue in the check phase, so that the event loop polls for I/O before it runs another immediate.
  await new Promise((resolve) => setImmediate(resolve))
  void holder.send('waiter', 'it is free')
  const flushed = holder.flush()
  vi.runOnlyPendingTimers()
  await flushed
  holder.close(true)
  expect(await received).toBe('it is free')
})

test('does not wait indefinitely for a peer that has exited or does not read', async () => {
  const dir = createTempDir()
  const silent = createServer({ pauseOnConnect: true }).listen(join(dir, 'silent.sock'))
  onTestFinished(() => void silent.close())
  await once(silent, 'listening')
  const holder = createSockets(dir, 'holder')
  void holder.send('ended', 'it is free')
  for (let i = 0; i < 10; i++) void holder.send('silent', 'x'.repeat(100_000))
  const sent = holder.flush()
  vi.runOnlyPendingTimers()
  await sent
})

test('reports a peer as closed if it exits before it accepts the connection', async () => {
  const dir = createTempDir()
  const holder = createSockets(dir, 'holder')
  holder.listen(noop)
  const status = createSockets(dir, 'waiter').getStatus('holder')
  holder.close(false)
  expect(await status).toBe('closed')
})

test('ignores a socket file that it cannot delete', () => {
  const dir = createTempDir()
  // Root may delete any file, but no user can unlink a directory.
  mkdirSync(join(dir, 'foreign.sock'))
  expect(() => createSockets(dir, 'own').removeSocketFile('foreign')).not.toThrow()
})
