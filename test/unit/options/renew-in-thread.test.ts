import { createServer } from 'node:net'
import { URL } from 'node:url'
import { expect, test } from 'vitest'
import { type LocksmithOptions, resolveLocksmithOptions } from '../../../src/options/locksmith.js'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { expectOptionError } from '../../support/option-error.js'
import { FakeStore } from '../../support/store/fake-store.js'

const resolve = (options: LocksmithOptions) => resolveLocksmithOptions(ALL_STORES, options).renewInThread
const source = (options: LocksmithOptions) => resolve({ ...options, renewInThread: true }).storeConfig

test.each([
  ['Redis', { url: 'redis://app:secret@cache:6380/2' }],
  ['several servers', { nodes: ['a:1', 'b:2', 'c:3'], failover: 'promote' }],
  ['sentinels', { sentinels: ['a:1', 'b:2'], redis: { password: 'secret', tls: { ca: Buffer.from('x') } } }],
  ['PostgreSQL', { url: new URL('postgres://app:secret@db/shop'), postgres: { table: 'app.locks' }, prefix: 'x' }],
] as const)('the store options for %s can be cloned to the worker', (_, options) => {
  const given = source(options as LocksmithOptions)
  expect(given).toBeDefined()
  expect(structuredClone(given)).toEqual(JSON.parse(JSON.stringify({ given }), revive).given)
})

/** Restores the binary data that JSON.stringify() turns into a plain object. */
function revive(_key: string, value: unknown): unknown {
  const bytes = value as { type?: string; data?: number[] }
  return bytes?.type === 'Buffer' ? new Uint8Array(bytes.data as number[]) : value
}

test('has no effect and is not suggested for the SQLite store', () => {
  expect(resolve({ url: 'file:locks', renewInThread: true })).toEqual({ stallHint: '', storeConfig: undefined })
  expect(resolve({ url: 'file:locks' }).stallHint).toBe('')
})

test('is suggested only where it would help', () => {
  expect(resolve({ url: 'redis://cache' }).stallHint).toContain('renewInThread: true')
  expect(resolve({ url: 'redis://cache', renewInThread: true }).stallHint).toBe('')
  expect(resolve({ store: new FakeStore() }).stallHint).toBe('')
})

test.each([
  [{ store: new FakeStore() }, 'cannot be combined with store'],
  [{ client: { customCommand() {} } }, 'cannot be combined with client'],
  [
    { url: 'localhost', redis: { credentialsProvider: { type: 'async-credentials-provider' } } },
    'cannot be combined with credentialsProvider',
  ],
  [{ url: 'localhost', redis: { tls: { checkServerIdentity: () => undefined } } }, 'cannot be combined with checkServerIdentity'],
  [{ url: 'localhost', redis: { tls: { secureContext: createServer() } } }, 'cannot be combined with secureContext'],
])('rejects options that cannot be sent to the worker, with the reason: %#', (options, reason) => {
  const error = expectOptionError(() => resolveLocksmithOptions(ALL_STORES, { ...(options as LocksmithOptions), renewInThread: true }))
  expect(error.option).toBe('renewInThread')
  expect(error.message).toContain(reason)
  expect(() => resolveLocksmithOptions(ALL_STORES, { ...(options as LocksmithOptions), renewInThread: false })).not.toThrow()
})

test('drops function options that do not affect the connection', () => {
  const redis = { scripts: { add: () => 1 }, socket: { reconnectStrategy: () => 100 } }
  expect(() => structuredClone(source({ url: 'localhost', redis }))).not.toThrow()
})

test.each(['true', 1, null])('rejects %o, which is not a boolean', (value) => {
  expect(
    expectOptionError(() => resolveLocksmithOptions(ALL_STORES, { url: 'localhost', renewInThread: value as never })).message,
  ).toContain('must be true or false')
})
