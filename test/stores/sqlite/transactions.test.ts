import { expect, onTestFinished, test } from 'vitest'
import { SqliteBackend } from '../../../src/store/sqlite/sqlite-backend.js'
import { createTempDir } from '../../support/file/temp-dir.js'

/** Shared transactions, and the rows that a connection caches between transactions. */

function open(dir: string): SqliteBackend {
  const backend = new SqliteBackend(
    dir,
    '',
    async () => {},
    () => 'local',
  )
  onTestFinished(() => backend.close())
  return backend
}

const UPDATE = {
  expiresAtMs: Number.POSITIVE_INFINITY,
  writeDeadlineMs: Number.POSITIVE_INFINITY,
  newToken: undefined,
  isInUse: true,
  mayBeGuarded: false,
  messages: [],
}
const noop = () => {}
const LISTENER = { onMessage: noop, onRestored: noop, onDisconnected: noop, onWarning: noop }

/** Appends to a document, and resolves to the new document. */
function append(backend: SqliteBackend, text: string): Promise<string> {
  return backend.update('k', ({ document }) => {
    const state = (document?.state ?? '') + text
    return { ...UPDATE, document: { state }, result: state }
  })
}

test('sees the documents and sessions that another connection has changed', async () => {
  const dir = createTempDir()
  const [first, second] = [open(dir), open(dir)]
  const isListening = () => first.update('k', (snapshot) => ({ ...UPDATE, result: snapshot.isListening('session') }))
  const unsubscribe = await second.listen('session', LISTENER)
  expect(await isListening()).toBe(true)
  await unsubscribe()
  expect(await isListening()).toBe(false)
  await append(first, 'a')
  await append(second, 'b')
  expect(await append(first, 'c')).toBe('abc')
})

test('applies an update once if another update rolls their transaction back', async () => {
  const backend = open(createTempDir())
  const fail = () => backend.update('k', () => expect.unreachable()).catch(() => 'failed')
  const results = await Promise.all([append(backend, 'a'), append(backend, 'b'), fail(), append(backend, 'c')])
  expect(results).toEqual(['a', 'ab', 'failed', 'abc'])
})

test('commits pending updates and delivers their messages before it closes', async () => {
  const dir = createTempDir()
  const [sender, receiver] = [open(dir), open(dir)]
  const received = new Promise((onMessage) => void receiver.listen('session', { ...LISTENER, onMessage }))
  const messages = [{ session: 'session', payload: 'granted' }]
  await Promise.all([append(sender, 'a'), sender.update('k', () => ({ ...UPDATE, messages, result: 0 })), sender.close()])
  expect(await received).toBe('granted')
})
