import { beforeEach, describe, expect, test, vi } from 'vitest'
import type { BuiltinClientOptions } from '../../../src/store/redis/clients/builtin/client.js'
import { createLockFunction, type HalocksmithOptions } from '../../../src/v2/lock-function.js'
import { FakeClient } from '../../support/clients/fake-client.js'

/** How each form of the halocksmith 2 options maps to client options. No server is used. */

const createdClients: BuiltinClientOptions[] = []

vi.mock('../../../src/store/redis/clients/builtin/client.js', async () => {
  const fake = await import('../../support/clients/fake-client.js')
  class BuiltinClient extends fake.FakeClient {
    constructor(options: BuiltinClientOptions) {
      super()
      createdClients.push(options)
    }
  }
  return { BuiltinClient }
})

beforeEach(() => {
  createdClients.length = 0
})

/** Returns the options with which the built-in client is created. */
function getClientOptions(options?: unknown): BuiltinClientOptions {
  createLockFunction(options as HalocksmithOptions)
  expect(createdClients).toHaveLength(1)
  return createdClients[0]!
}

const getSocket = (options: unknown) => getClientOptions(options).options.socket

describe('the address', () => {
  const NONE = { nodes: undefined, host: undefined, port: undefined }
  test.each([undefined, null, {}, NONE, { timeout: 5, prefix: 'p:' }, { host: '127.0.0.1' }])('of %j is 127.0.0.1:6379', (options) => {
    expect(getClientOptions(options)).toMatchObject({ options: { socket: { host: '127.0.0.1', port: 6379 } }, label: '127.0.0.1:6379' })
  })

  test.each(['', [''], [undefined], { nodes: '' }, { nodes: [{}] }, { nodes: [{ host: undefined }] }, { host: '' }, { url: '' }])(
    'of %j is rejected, because an environment variable may be unset',
    (options) => {
      expect(() => createLockFunction(options as HalocksmithOptions)).toThrow('Check for an unset environment variable')
    },
  )

  test.each([
    ['h:7000', 'h', 7000],
    ['h', 'h', 6379],
    [7000, '127.0.0.1', 7000],
    ['7000', '127.0.0.1', 7000],
    [['h:7000'], 'h', 7000],
    [[7000], '127.0.0.1', 7000],
    [[{ host: 'h', port: 7000 }], 'h', 7000],
    [{ 0: 'h:7000' }, 'h', 7000],
    [{ 5: 'h:7000', timeout: 5 }, 'h', 7000],
    [{ host: 'h', port: 7000 }, 'h', 7000],
    [{ host: 'h' }, 'h', 6379],
    [{ port: 7000 }, '127.0.0.1', 7000],
    [{ nodes: ['h:7000'] }, 'h', 7000],
    [{ nodes: 'h:7000' }, 'h', 7000],
    [{ nodes: { host: 'h', port: 7000 } }, 'h', 7000],
    [{ socket: { host: 'h', port: 7000 } }, 'h', 7000],
  ])('of %j', (options, host, port) => {
    expect(getSocket(options)).toEqual({ host, port })
  })

  test('is parsed from a URL in any supported position', () => {
    const url = 'redis://me:secret@h:7000/2'
    const parts = { username: 'me', password: 'secret', database: 2, socket: { host: 'h', port: 7000 } }
    for (const options of [url, [url], { url }, { nodes: [url] }, { 0: url }]) {
      createdClients.length = 0
      const { options: client, label: description } = getClientOptions(options)
      expect([client, description]).toEqual([parts, 'h:7000'])
    }
  })
})

test('forwards unknown options to the client, and omits the lock options', () => {
  const tls = { ca: 'x' }
  const lockOptions = { nodes: ['h:1'], prefix: 'p:', timeout: 5, retries: 1, retryTimeout: 1 }
  expect(
    getClientOptions({ ...lockOptions, socket: { tls }, username: 'me', auth_pass: 'p', db: 3, name: 'app', unheardOf: 1 }).options,
  ).toEqual({
    socket: { tls: true, ca: 'x', host: 'h', port: 1 },
    username: 'me',
    password: 'p',
    database: 3,
    name: 'app',
    unheardOf: 1,
  })
})

test('creates no client if an external client is given', () => {
  const lock = createLockFunction({ redisClient: new FakeClient(), nodes: ['h:1'] })
  expect(createdClients).toEqual([])
  expect(typeof lock).toBe('function')
})

describe('createLocksmith() options', () => {
  test.each([
    [{ client: new FakeClient() }, 'client', 'Use redisClient'],
    [{ ttlMs: 5_000 }, 'ttlMs', 'Use timeout, in seconds'],
    [{ waitMs: 0 }, 'waitMs', 'Use retries and retryTimeout'],
    [{ pollMs: 50 }, 'pollMs', 'Use retryTimeout'],
    [{ redis: { password: 'secret' } }, 'redis', 'its properties as top-level options'],
    [{ minReplicas: 1 }, 'minReplicas', 'createLocksmith()'],
    [{ autoExtend: true }, 'autoExtend', 'createLocksmith()'],
  ])('are rejected with the v2 equivalent as a hint: %o', (options, option, hint) => {
    expect(() => createLockFunction(options)).toThrow(`${option} is not an option of halocksmith(). Use `)
    expect(() => createLockFunction(options)).toThrow(hint)
    expect(createLockFunction({ [option]: undefined })).toBeTypeOf('function')
  })

  test('are forwarded if the client has an option of the same name', () => {
    expect(getClientOptions({ url: 'redis://h:1', name: 'app', readonly: false }).options).toEqual({
      name: 'app',
      readonly: false,
      socket: { host: 'h', port: 1 },
    })
  })
})

test.each([
  [{ timeout: '120', retries: '3', retryTimeout: '500', port: '7000' }, 7000],
  [{ timeout: ' 0.5 ', host: 'h', port: '7000' }, 7000],
])('accepts numeric strings, such as environment variables: %j', (options, port) => {
  expect(getClientOptions(options).options.socket).toMatchObject({ port })
})
