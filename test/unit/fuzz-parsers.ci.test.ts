import { inspect } from 'node:util'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { isLockError } from '../../src/errors.js'
import { parseNestedWait, parseOwnership } from '../../src/locks/lock-info.js'
import { parseSerializedLocks } from '../../src/locks/serialization.js'
import { ALL_STORES } from '../../src/store/all-stores.js'
import { decodeNotification, encodeNotification } from '../../src/store/engine/documents/notification-codec.js'
import { resolveStoreOptions } from '../../src/store/factory.js'
import { parseMessage, sha1 } from '../../src/store/redis/protocol/messages.js'
import { decodeMessage } from '../../src/store/sqlite/peers/message-codec.js'
import { Warnings } from '../../src/warnings.js'
import { anyTextOf, damagedJson, fuzzParams } from '../support/util/fuzz.js'

/** The library's parsers of text return a value of their type, or a documented error without secrets. Nothing here opens a connection. */

/** Returns everything that the error would put into a log. */
function getOptionError(parse: () => unknown): string {
  try {
    parse()
    return ''
  } catch (error) {
    if (!isLockError(error, 'LOCK_OPTION')) throw error
    return inspect(error)
  }
}

describe.each(['postgres', 'mysql', 'mongodb', 'mongodb+srv', 'file'])('a %s URL', (scheme) => {
  const DELIMITERS = [...':/?#@&=%,[] "\\\r']
  const WORDS = ['db', '5432', '%40', '%ff', 'é', '?ssl=true', '&sslmode=', '?host=', '&port=', '?dbName=', '&service=']

  function getMessages(url: string): string {
    const messages: string[] = []
    const warnings = new Warnings(({ message }) => messages.push(message))
    messages.push(getOptionError(() => resolveStoreOptions(ALL_STORES, { url }, warnings)))
    return messages.join('\n')
  }

  test('is accepted or rejected without revealing its password', () => {
    const noise = anyTextOf([...DELIMITERS, ...WORDS], 3)
    const property = fc.property(noise, noise, noise, noise, (before, after, host, path) => {
      expect(getMessages(`${scheme}://app:${before}sesame${after}@localhost${host}/db${path}`)).not.toContain('sesame')
      expect(getMessages(`${scheme}://localhost:1${host}/db?password=sesame${after}`)).not.toContain('sesame')
    })
    fc.assert(property, fuzzParams(100))
  })

  test('is parsed to the end, however often a part repeats', () => {
    const property = fc.property(fc.constantFrom('', 'app:', 'localhost/db?'), anyTextOf([...DELIMITERS, ...WORDS], 2), (start, part) => {
      getMessages(`${scheme}://${start}${part.repeat(500)}!`)
    })
    fc.assert(property, fuzzParams(20))
  })
})

describe('a notification', () => {
  const id = 'a.1'
  const isString = (value: unknown) => typeof value === 'string'

  test('of a database is ignored unless all its fields have their types', () => {
    const payloads = fc.oneof(
      damagedJson({ is: 'granted', id, grant: { fencingToken: 7, validUntilMs: 1.5, othersWait: true, canHandOn: false } }),
      damagedJson({ is: 'changed', id }),
      damagedJson({ is: 'holders', id, sessions: ['b', 'c'] }),
      damagedJson({ is: 'lease end', id, inMs: 400 }),
    )
    const property = fc.property(payloads, (payload) => {
      const notification = decodeNotification(payload)
      if (notification === undefined) return

      expect(notification.id).toBeTypeOf('string')
      if (notification.type === 'holders') expect(notification.sessions.every(isString)).toBe(true)
      if (notification.type === 'lease end') expect(notification.inMs).toSatisfy(Number.isFinite)
      if (notification.type === 'granted') {
        const { fencingToken, validUntilMs, othersWait = false, allowsHandoff = false } = notification.grant
        expect(fencingToken).toSatisfy(Number.isSafeInteger)
        expect(validUntilMs).toSatisfy(Number.isFinite)
        expect([typeof othersWait, typeof allowsHandoff]).toEqual(['boolean', 'boolean'])
      }
    })
    fc.assert(property, fuzzParams(1_000))
  })

  test('of a grant without an expiry is delivered', () => {
    const payload = encodeNotification({ type: 'granted', id, grant: { fencingToken: 7, validUntilMs: Number.POSITIVE_INFINITY } })
    expect(decodeNotification(payload)).toMatchObject({ type: 'granted', id, grant: { fencingToken: 7 } })
  })

  test('on a socket of the SQLite store is ignored unless it consists of strings', () => {
    const property = fc.property(damagedJson({ session: 'a', text: '{}' }), (line) =>
      Object.values(decodeMessage(line) ?? {}).every(isString),
    )
    fc.assert(property, fuzzParams(200))
  })

  test('of Redis is ignored unless it is signed, and has numbers in their places', () => {
    const field = fc.constantFrom('0', '1', '1', '1', '5000', '-1', '1e999', 'x', '')
    const property = fc.property(fc.constantFrom('g', 'c', 'x'), fc.array(field, { maxLength: 6 }), (kind, fields) => {
      const text = [kind, ...fields].join(' ')
      expect(parseMessage('a', `${text} ${sha1(`${text}b`)}`)).toBeUndefined()
      const message = parseMessage('a', `${text} ${sha1(`${text}a`)}`)
      if (message?.kind === 'g') expect(message.fencingToken + message.serverMs + message.leaseMs).toSatisfy(Number.isSafeInteger)
    })
    fc.assert(property, fuzzParams(300))
  })
})

test('a damaged serialized lock is accepted or rejected without revealing its secret', () => {
  const session = 'sesame'.padEnd(22, 'x')
  const lock = { name: 'k', id: `${session}.1`, ttlMs: 5_000, autoExtend: true, fencingToken: 7, owner: 'run', maxHoldMs: 9_000 }
  const property = fc.property(damagedJson({ version: 1, locks: [{ ...lock, shared: { permits: 1, limit: 2 } }] }), (text) => {
    expect(getOptionError(() => parseSerializedLocks(text))).not.toContain('sesame')
  })
  fc.assert(property, fuzzParams(300))
})

test('damaged claim info has a valid ownership and nested wait, or none', () => {
  const infos = [
    ['run', 5_000, 0, 7],
    [100, 'k', 'a.1'],
  ].map((field) => damagedJson(Array(8).fill(field)))
  const property = fc.property(fc.oneof(...infos), (info) => {
    const { owner, ttlMs } = parseOwnership(info) ?? { owner: '', ttlMs: 0 }
    expect([typeof owner, Number.isSafeInteger(ttlMs)]).toEqual(['string', true])
    for (const { name, id } of parseNestedWait(info)?.heldLocks ?? []) expect([typeof name, typeof id]).toEqual(['string', 'string'])
  })
  fc.assert(property, fuzzParams(300))
})
