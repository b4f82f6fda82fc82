import { describe, expect, test } from 'vitest'
import {
  getPrimaryTarget,
  parseHostPort,
  type RedisTarget,
  targetsFromNodes,
  targetsFromOptions,
  targetsFromSentinels,
  targetsFromUrl,
  withAddress,
  withoutAddress,
} from '../../../../../src/store/redis/options/targets.js'
import { expectOptionError } from '../../../../support/option-error.js'

/** Nodes and options given as objects. addresses.test.ts covers connection strings. */

const targetFromNode = (node: unknown, redis = {}): RedisTarget => targetsFromNodes([node], 'nodes', redis)[0]!
const targetFromOptions = (redis?: object): RedisTarget => targetsFromOptions(redis as Record<string, unknown>)[0]!

const address = ({ options, label: text }: RedisTarget) => {
  const { host, port } = options.socket as { host: string; port: number }
  return { host, port, text }
}

describe('a node', () => {
  test.each([
    ['redis.example:7000', 'redis.example', 7000, 'redis.example:7000'],
    ['redis.example', 'redis.example', 6379, 'redis.example:6379'],
    ['7000', '127.0.0.1', 7000, '127.0.0.1:7000'],
    [':7000', '127.0.0.1', 7000, '127.0.0.1:7000'],
    [7000, '127.0.0.1', 7000, '127.0.0.1:7000'],
    ['::1', '::1', 6379, '[::1]:6379'],
    ['[fe80::1]:7000', 'fe80::1', 7000, '[fe80::1]:7000'],
    [{ host: 'redis.example' }, 'redis.example', 6379, 'redis.example:6379'],
    [{ host: 'redis.example', port: null }, 'redis.example', 6379, 'redis.example:6379'],
    [{ port: 7000 }, '127.0.0.1', 7000, '127.0.0.1:7000'],
    [{ port: 7000, name: 'app' }, '127.0.0.1', 7000, '127.0.0.1:7000'],
    [{ host: '::1', port: '7000' }, '::1', 7000, '[::1]:7000'],
    [{ host: '[::1]' }, '::1', 6379, '[::1]:6379'],
    [{ host: ' redis.example:7000 ' }, 'redis.example', 7000, 'redis.example:7000'],
    [{ url: 'redis://redis.example:7000' }, 'redis.example', 7000, 'redis.example:7000'],
    [{ socket: { host: 'redis.example' } }, 'redis.example', 6379, 'redis.example:6379'],
  ])('%j', (node, host, port, text) => {
    expect(address(targetFromNode(node))).toEqual({ host, port, text })
  })

  test.each([
    [0, 'port'],
    [65_536, 'port'],
    [-1, 'port'],
    [1.5, 'port'],
    [Number.NaN, 'port'],
    ['host:0', 'port'],
    ['host:99999', 'port'],
    ['99999', 'port'],
    ['a b', 'node'],
    ['host:port', 'node'],
    ['http://x', 'url'],
    ['[::1', 'node'],
    ['me@host', 'node'],
    ['me@host:7000', 'node'],
    ['a:1:2x', 'node'],
    [true, 'node'],
    [['x'], 'node'],
    [{ host: 5 }, 'node.host'],
    [{ host: 'redis://me:secret@h' }, 'node.host'],
    [{ host: 'me:secret@h' }, 'node.host'],
    [{ host: 'a,b' }, 'node.host'],
    [{ host: '7000' }, 'node.host'],
    [{ host: 'h:1', port: 2 }, 'port'],
    [{ host: 'h', port: 'x' }, 'port'],
    [{ host: 'h', port: 'tcp://me:secret@h:1' }, 'port'],
    [{ port: 0 }, 'port'],
    [{ path: 'redis://me:secret@h' }, 'path'],
    [{ host: 'h', db: 1.5 }, 'db'],
    [{ host: 'h', db: -1 }, 'db'],
    [{ host: 'h', url: 'redis://me:secret@h' }, 'url'],
  ])('rejects %j because of %s', (node, option) => {
    const error = expectOptionError(() => targetFromNode(node))
    expect(error.option).toBe(option)
    expect(error.message).not.toContain('secret')
  })

  test.each([
    ['', 'node'],
    [undefined, 'node'],
    [null, 'node'],
    [{}, 'node'],
    [{ password: 'p' }, 'node'],
    [{ host: undefined, port: undefined }, 'node.host'],
    [{ host: undefined, port: 7000 }, 'node.host'],
    [{ host: null }, 'node.host'],
    [{ host: '' }, 'node.host'],
    [{ hostname: undefined, port: 7000 }, 'node.host'],
    [{ host: 'h', port: '' }, 'port'],
    [{ host: 'h', port: 'undefined' }, 'port'],
  ])('does not default %j to 127.0.0.1, because a variable may be unset', (node, option) => {
    const error = expectOptionError(() => targetFromNode(node))
    expect(error.option).toBe(option)
    expect(error.message).toContain('Check for an unset environment variable')
  })
})

describe('misnamed options', () => {
  test.each([
    [{ hots: 'h', port: 1 }, 'hots', 'host'],
    [{ Host: 'h' }, 'Host', 'host'],
    [{ host: 'h', prot: 1 }, 'prot', 'port'],
    [{ host: 'h', pasword: 'secret' }, 'pasword', 'password'],
    [{ host: 'h', user_name: 'me' }, 'user_name', 'username'],
    [{ host: 'h', tsl: true }, 'tsl', 'tls'],
    [{ host: 'h', useTLS: true }, 'useTLS', 'tls'],
    [{ host: 'h', rejectUnauthorized: false }, 'rejectUnauthorized', 'tls'],
    [{ hostname: 'h' }, 'hostname', 'host'],
    [{ server: 'h', port: 1 }, 'server', 'host'],
    [{ endpoint: 'h:1' }, 'endpoint', 'host'],
    [{ uri: 'redis://h' }, 'uri', 'url'],
    [{ host: 'h', pass: 'secret' }, 'pass', 'password'],
    [{ sentinels: [{ host: 'h' }], name: 'mymaster' }, 'sentinels', 'sentinels'],
    [{ host: 'h', redisOptions: { tls: {} } }, 'redisOptions', 'its properties'],
  ])('suggests the correct name for %j', (options, option, suggestion) => {
    for (const parse of [targetFromNode, targetFromOptions]) {
      const error = expectOptionError(() => parse(options))
      expect(error.option).toBe(option)
      expect(error.message).toContain(suggestion)
      expect(error.message).not.toContain('secret')
    }
  })

  test('rejects a node with a port and an unknown string property that may be its host', () => {
    expect(expectOptionError(() => targetFromNode({ primary: 'h', port: 1 })).message).toContain(
      'must have a host. If primary is the host, rename it to host',
    )
  })

  test('passes through options that the client may support', () => {
    const others = { RESP: 2, name: 'app', keyPrefix: 'p', unheardOf: 1, maxRetriesPerRequest: null, role: 'master', hosts: undefined }
    expect(targetFromOptions({ host: 'h', ...others }).options).toEqual({ ...others, socket: { host: 'h', port: 6379 } })
  })
})

describe('client options', () => {
  test.each([undefined, {}, { password: 'p' }, { url: undefined }, { socket: {} }, { port: 7000 }])('%j names no server', (redis) => {
    expect(expectOptionError(() => targetFromOptions(redis)).option).toBe('url')
  })

  test.each([{ host: undefined }, { socket: { host: undefined } }])('an undefined host does not mean localhost: %o', (options) => {
    expect(expectOptionError(() => targetFromOptions({ ...options, port: 1 })).option).toBe('node.host')
    expect(expectOptionError(() => targetFromNode({ ...options, port: 1 })).option).toBe('node.host')
  })

  test.each([{ url: undefined }, { path: undefined }])('the port of a node does not mean localhost beside %o', (options) => {
    expect(expectOptionError(() => targetFromNode({ ...options, port: 1 })).option).toBe('node')
  })

  test.each([
    [{ host: 'h', port: 1 }, 'h:1'],
    [{ host: 'h', port: '1' }, 'h:1'],
    [{ host: 'h' }, 'h:6379'],
    [{ path: '/run/redis.sock' }, '/run/redis.sock'],
    [{ path: '/run/redis.sock', port: 6379 }, '/run/redis.sock'],
    [{ socket: { path: '/run/redis.sock' } }, '/run/redis.sock'],
    [{ socket: { host: 'h', port: 1 } }, 'h:1'],
    [{ url: 'redis://h:1' }, 'h:1'],
  ])('%j resolves to %s', (redis, text) => {
    expect(targetFromOptions(redis).label).toBe(text)
  })

  test('are passed through, and per-node options override shared options', () => {
    const { options } = targetFromNode({ host: 'h', port: 1, username: 'me', RESP: 2 }, { username: 'you', name: 'app' })
    expect(options).toEqual({ username: 'me', RESP: 2, name: 'app', socket: { host: 'h', port: 1 } })
  })

  test.each([
    [{ auth_pass: 'p' }, { password: 'p' }],
    [{ password: 'p', auth_pass: 'q' }, { password: 'p' }],
    [{ password: 5 }, { password: '5' }],
    [{ password: null }, {}],
    [{ username: '', password: '' }, {}],
    [{ user: 'me' }, { username: 'me' }],
    [{ db: 3 }, { database: 3 }],
    [{ database: 4, db: 3 }, { database: 4 }],
    [{ database: 0 }, { database: 0 }],
    [{ connectionName: 'app' }, { name: 'app' }],
  ])('%j is normalized to %j', (input, expected) => {
    const { socket: _, ...options } = targetFromOptions({ host: 'h', ...input }).options
    expect(options).toEqual(expected)
  })

  test('keep socket options alongside the address', () => {
    const { options } = targetFromNode({ host: 'h', port: 1, socket: { noDelay: true } }, { socket: { tls: true, connectTimeout: 5 } })
    expect(options.socket).toEqual({ tls: true, connectTimeout: 5, noDelay: true, host: 'h', port: 1 })
    expect(targetFromOptions({ host: 'h', family: 6, connectTimeout: 5 }).options.socket).toMatchObject({ family: 6, connectTimeout: 5 })
  })

  test('supply the missing parts of a node address', () => {
    const redis = { socket: { host: 'redis.example', port: 7000 } }
    expect(targetFromNode(7001, redis).label).toBe('redis.example:7001')
    expect(targetFromNode('h', redis).label).toBe('h:7000')
    expect(targetFromNode('h:1', redis).label).toBe('h:1')
  })

  test.each([
    [{ socket: 5 }, 'socket'],
    [{ socket: { host: 5 } }, 'node.host'],
    [{ socket: { port: 'x' } }, 'port'],
    [{ socket: { connectTimeout: 'x' } }, 'socket.connectTimeout'],
    [{ socket: { connectTimeout: Number.NaN } }, 'socket.connectTimeout'],
    [{ connectTimeout: 0 }, 'socket.connectTimeout'],
    [{ connectTimeout: 2 ** 31 }, 'socket.connectTimeout'],
    [{ url: 'redis://h', socket: { connectTimeout: 'x' } }, 'socket.connectTimeout'],
    [{ url: 5 }, 'url'],
    [{ password: {} }, 'password'],
    [{ password: Object.create(null) }, 'password'],
    [{ username: ['me'] }, 'username'],
  ])('%j is rejected because of %s', (redis, option) => {
    expect(expectOptionError(() => targetFromOptions(redis)).option).toBe(option)
  })

  test('are not mutated', () => {
    const redis = Object.freeze({ auth_pass: 'p', socket: Object.freeze({ keepAlive: 1 }), tls: Object.freeze({ ca: 'x' }) })
    const node = Object.freeze({ host: 'h', db: 1 })
    targetFromNode(node, redis)
    expect(redis).toEqual({ auth_pass: 'p', socket: { keepAlive: 1 }, tls: { ca: 'x' } })
    expect(node).toEqual({ host: 'h', db: 1 })
  })
})

describe('options combined with an address', () => {
  test('supply the settings that the address omits', () => {
    const provider = { credentialsProvider: {}, name: 'app' }
    const { options } = targetsFromUrl('redis://:p@h/1', { username: 'me', password: 'q', database: 2, ...provider })[0]!
    expect(options).toEqual({ username: 'me', password: 'p', database: 1, name: 'app', socket: { host: 'h', port: 6379 } })
    expect(targetsFromUrl('redis://h', provider)[0]!.options).toMatchObject(provider)
  })

  test.each([{ host: 'h' }, { port: 1 }, 'h:1', 1])('reject a URL combined with the node %j, without revealing the URL', (node) => {
    const error = expectOptionError(() => targetFromNode(node, { url: 'redis://me:secret@host' }))
    expect(error.option).toBe('url')
    expect(error.message).not.toContain('secret')
  })

  test('may name the same server, but not a different one', () => {
    for (const redis of [{ host: 'h' }, { host: 'h', port: 1 }]) {
      expect(targetsFromUrl('redis://h:1', redis)[0]!.label).toBe('h:1')
      expect(targetsFromNodes(['a:1', 'h:1'], 'nodes', redis)).toHaveLength(2)
      expect(expectOptionError(() => targetsFromUrl('redis://other:1', redis)).option).toBe('host')
      expect(expectOptionError(() => targetFromNode('other:1', redis)).option).toBe('host')
    }
    expect(expectOptionError(() => targetsFromUrl('redis://h', { url: 'redis://other' })).option).toBe('url')
  })
})

describe('TLS', () => {
  const withTls = { tls: true, host: 'h', port: 6379 }

  test.each([
    [{ tls: true }, withTls],
    [{ tls: {} }, withTls],
    [{ tls: 'true' }, withTls],
    [{ ssl: true }, withTls],
    [{ tls: { ca: 'x', servername: 'y' } }, { ...withTls, ca: 'x', servername: 'y' }],
    [{ socket: { tls: true, ca: 'x' } }, { ...withTls, ca: 'x' }],
    [{ socket: { tls: { ca: 'x' } } }, { ...withTls, ca: 'x' }],
    [
      { tls: true, socket: { ca: 'x' } },
      { ...withTls, ca: 'x' },
    ],
    [
      { tls: false, socket: { ca: 'x' } },
      { ca: 'x', host: 'h', port: 6379 },
    ],
    [{ tls: null }, { host: 'h', port: 6379 }],
  ])('%j', (redis, socket) => {
    expect(targetFromNode('h', redis).options.socket).toEqual(socket)
    expect(targetFromNode({ host: 'h', ...redis }).options.socket).toEqual(socket)
    expect(targetFromOptions({ host: 'h', ...redis }).options.socket).toEqual(socket)
  })

  test('uses the setting of the node, or else the shared setting', () => {
    const redis = { tls: { ca: 'x' } }
    expect(targetFromNode({ host: 'h', socket: { connectTimeout: 5 } }, redis).options.socket).toEqual({
      ...withTls,
      ca: 'x',
      connectTimeout: 5,
    })
    expect(targetFromNode({ host: 'h', tls: false }, redis).options.socket).not.toHaveProperty('tls')
  })

  test.each([
    [{ tls: 'maybe' }, 'tls'],
    [{ tls: '' }, 'tls'],
    [{ tls: [] }, 'tls'],
    [{ tls: true, socket: { tls: false } }, 'socket.tls'],
    // Without TLS these options would be ignored, and the password would be sent in plain text.
    [{ socket: { ca: 'x' } }, 'socket.ca'],
    [{ socket: { rejectUnauthorized: false } }, 'socket.rejectUnauthorized'],
  ])('rejects %j because of %s', (redis, option) => {
    expect(expectOptionError(() => targetFromNode('h', redis)).option).toBe(option)
  })

  test.each([
    ['redis://h', { tls: true }, 'does not use TLS. Use rediss://'],
    ['redis://h', { socket: { tls: true } }, 'does not use TLS. Use rediss://'],
    ['redis://h', { tls: { ca: 'x' } }, 'does not use TLS. Use rediss://'],
    ['rediss://h', { tls: false }, 'uses TLS'],
  ])('%s contradicts %j', (url, redis, reason) => {
    for (const parse of [() => targetsFromUrl(url, redis), () => targetFromNode(url, redis), () => targetFromNode({ url, ...redis })]) {
      const error = expectOptionError(parse)
      expect(error.option).toBe('tls')
      expect(error.message).toContain(reason)
    }
  })
})

describe('reusing connection settings for another server', () => {
  test.each([
    [
      { host: 'h', port: 1, password: 'p', socket: { tls: true } },
      { password: 'p', socket: { tls: true } },
    ],
    ['redis://me:p%40q@h:1/2', { username: 'me', password: 'p@q', database: 2, socket: {} }],
    ['rediss://h', { socket: { tls: true } }],
    [{ socket: { path: '/run/redis.sock' } }, { socket: {} }],
  ])('derives the settings from %j', (node, options) => {
    const target = targetFromNode(node)
    expect(withoutAddress(target)).toEqual(options)
    expect(withAddress(target, '::1', 7000)).toEqual({
      options: { ...options, socket: { ...options.socket, host: '::1', port: 7000 } },
      label: '[::1]:7000',
    })
  })

  test('applies the options to a primary regardless of their address, and inherits TLS from the sentinels', () => {
    const nodes = targetsFromUrl('redis://s:1')
    for (const redis of [{ tls: true, password: 'p', host: undefined }, { url: 'rediss://:p@a,b' }]) {
      expect(withoutAddress(getPrimaryTarget(redis, nodes))).toEqual({ password: 'p', socket: { tls: true } })
    }
    const socket = { ca: 'x' }
    const secure = targetsFromSentinels(['rediss://:q@s:1'], { password: 'p', db: 1, socket })
    expect(secure[0]!.options).toEqual({ password: 'q', socket: { tls: true, ca: 'x', host: 's', port: 1 } })
    expect(withoutAddress(getPrimaryTarget({ password: 'p', socket }, secure))).toEqual({ password: 'p', socket: { tls: true, ca: 'x' } })
    expect(withoutAddress(getPrimaryTarget({ tls: false }, secure))).toEqual({ socket: {} })
  })

  test.each([
    ['h:1', { host: 'h', port: 1 }],
    ['[::1]:7000', { host: '::1', port: 7000 }],
    ['/run/redis.sock', undefined],
    ['/run/redis:1', undefined],
  ])('splits %s into host and port', (label, parts) => {
    expect(parseHostPort(label)).toEqual(parts)
  })
})

describe('a list of nodes', () => {
  test('is rejected if it is sparse', () => {
    expect(expectOptionError(() => targetsFromNodes(new Array(2).fill('h:1', 1), 'nodes')).option).toBe('node')
  })

  test('merges per-node and shared options', () => {
    const targets = targetsFromNodes(['h:1', { host: 'h', port: 2, password: 'p' }], 'nodes', { username: 'me' })
    expect(targets.map(({ label }) => label)).toEqual(['h:1', 'h:2'])
    expect(targets.map(({ options }) => [options.username, options.password])).toEqual([
      ['me', undefined],
      ['me', 'p'],
    ])
  })

  test('may contain several nodes in one string', () => {
    expect(targetsFromNodes(['a:1,b:2', 3], 'nodes').map(({ label }) => label)).toEqual(['a:1', 'b:2', '127.0.0.1:3'])
  })

  test.each([
    ['h:1', 'must be an array'],
    [[], 'at least one node'],
    [['h:1', 'h:2', { host: 'h', port: 1, password: 'secret' }], 'lists h:1 twice'],
  ])('%j is rejected', (nodes, reason) => {
    const { message, option } = expectOptionError(() => targetsFromNodes(nodes, 'nodes'))
    expect(option).toBe('nodes')
    expect(message).toContain(reason)
    expect(message).not.toContain('secret')
  })
})
