import { expect, test } from 'vitest'
import type { BackendListener } from '../../../src/store/engine/documents/backend.js'
import { decodeNotification } from '../../../src/store/engine/documents/notification-codec.js'
import { decodeState, encodeState, joinDocument, splitDocument } from '../../../src/store/engine/documents/state-codec.js'
import { decodeMessage, encodeMessage } from '../../../src/store/sqlite/peers/message-codec.js'
import type { ClaimRequest } from '../../../src/store/store.js'
import { openDocumentStore } from '../../support/store/documents.js'
import { MemoryBackend } from '../../support/store/memory-backend.js'
import { createSpyListener } from '../../support/store/session-listener.js'

/** The JSON that the SQLite and PostgreSQL stores write. 3.5.3 reads and writes the same strings, so they must not change. */

const DOCUMENT =
  '1700001000000 {"held":[[1700001000000001,1700001000000,1700001000400,0,1,"b.1","",60000]],"withdrawn":[["c.9",1700001030000]],' +
  '"outcome":{"text":"result","ticket":1700001000000002,"untilMs":1700001000700,"keptUntilMs":1700001001500},' +
  '"last":[1700001000000001,1700001000000002,1700001000000]}\n' +
  '[[1700001000000002,1700001000000,0,"c.1","label",60000,90000,0,0,0,1]]'
const NOTIFICATIONS = [
  '{"is":"others wait","id":"b.1"}',
  '{"is":"changed","id":"c.1"}',
  '{"is":"granted","id":"b.1","grant":{"fencingToken":1700001000000001,"validUntilMs":1700001000400,"othersWait":true,"canHandOn":false}}',
  '{"is":"holders","id":"c.1","sessions":["b"]}',
  '{"is":"lease end","id":"c.1","inMs":400}',
]

function createRequest(id: string, overrides: Partial<ClaimRequest> = {}): ClaimRequest {
  return {
    name: 'k',
    id,
    mode: 'exclusive',
    permits: 1,
    limit: 0,
    ttlMs: 60_000,
    priority: 0,
    ticket: 0,
    queue: true,
    info: '',
    ...overrides,
  }
}

/** Produces a document with every optional part, and a notification of every type. */
async function runScenario() {
  const payloads: string[] = []
  class RecordingEngine extends MemoryBackend {
    override listen(session: string, listener: BackendListener): Promise<() => Promise<void>> {
      return super.listen(session, {
        ...listener,
        onMessage: (payload) => {
          payloads.push(payload)
          listener.onMessage(payload)
        },
      })
    }
  }
  const { store, backend: engine, clock } = openDocumentStore(RecordingEngine)
  const listener = createSpyListener()
  for (const session of ['a', 'b', 'c']) await store.listen(session, listener)
  await store.acquire(createRequest('a.1'))
  await store.acquire(createRequest('b.1'))
  await store.acquire(createRequest('c.1', { info: 'label', keepForMs: 90_000, acceptCachedResult: true }))
  await store.release('k', 'c.9', { withdraw: true })
  await store.release('k', 'a.1', { outcome: { text: 'result', keepMs: 700 } })
  await clock.advance(0)
  return { document: engine.documents.get('k'), payloads, listener }
}

test('stores the state of a lock in the released format', async () => {
  expect(joinDocument((await runScenario()).document!)).toBe(DOCUMENT)
})

test('decodes every field of a stored state', () => {
  const nowMs = 1_700_001_000_000
  expect(joinDocument(encodeState(decodeState(splitDocument(DOCUMENT), nowMs), nowMs))).toBe(DOCUMENT)
})

test('sends and receives notifications in the released format', async () => {
  const { payloads, listener } = await runScenario()
  expect(payloads).toEqual(NOTIFICATIONS)
  expect(listener.othersWait.mock.calls).toEqual([['b.1']])
  expect(listener.changed.mock.calls).toEqual([['c.1']])
  expect(listener.granted.mock.calls).toEqual([
    ['b.1', { fencingToken: 1_700_001_000_000_001, validUntilMs: 1_000_400, othersWait: true, allowsHandoff: false }],
  ])
})

test('ignores a notification of an unknown type', () => {
  expect(decodeNotification('{"is":"paused","id":"b.1"}')).toBeUndefined()
})

test('encodes and decodes a socket message in the released format', () => {
  const line = String.raw`{"session":"c","text":"{\"is\":\"changed\",\"id\":\"c.1\"}"}`
  const payload = '{"is":"changed","id":"c.1"}'
  expect(encodeMessage({ session: 'c', payload })).toBe(line)
  expect(decodeMessage(line)?.session).toBe('c')
  expect(decodeMessage(line)?.payload).toBe(payload)
  expect(decodeMessage(line.slice(0, -1))).toBeUndefined()
})
