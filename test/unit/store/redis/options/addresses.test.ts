import { describe, expect, test } from 'vitest'
import { targetsFromNodes, targetsFromUrl } from '../../../../../src/store/redis/options/targets.js'
import { expectOptionError } from '../../../../support/option-error.js'

/** Connection strings as found in `.env` files, examples and other libraries. Each is parsed as intended or rejected. */

/** Parses a URL into `host:port` or a socket path for each server, plus any other options. */
const parse = (url: unknown): unknown[] =>
  targetsFromUrl(url).map(({ label: at, options: { socket, ...options } }) => {
    const { host: _, port: __, path: ___, ...rest } = socket as Record<string, unknown>
    return Object.keys({ ...options, ...rest }).length === 0 ? at : { at, ...options, ...rest }
  })

describe('one server', () => {
  test.each<[string, unknown]>([
    ['redis://cache', 'cache:6379'],
    ['redis://cache:7000/', 'cache:7000'],
    ['REDIS://cache:7000', 'cache:7000'],
    ['valkey://cache', 'cache:6379'],
    ['rediss://cache', { at: 'cache:6379', tls: true }],
    ['Valkeys://cache', { at: 'cache:6379', tls: true }],
    ['redis://10.0.0.1:7000', '10.0.0.1:7000'],
    ['redis://[::1]:7000', '[::1]:7000'],
    ['redis://[fe80::1%25eth0]', '[fe80::1%eth0]:6379'],
    ['localhost:7000', 'localhost:7000'],
    ['localhost', 'localhost:6379'],
    ['redis:7000', 'redis:7000'],
    ['my_cache.internal:7000', 'my_cache.internal:7000'],
    ['::1', '[::1]:6379'],
    ['[::1]:7000', '[::1]:7000'],
    [' redis://cache:7000\r\n', 'cache:7000'],
    ['"redis://cache:7000"', 'cache:7000'],
    ["'cache:7000'", 'cache:7000'],
    ['` cache:7000 `', 'cache:7000'],
    ['unix:///run/redis.sock', '/run/redis.sock'],
    ['unix:///run/a%20b.sock', '/run/a b.sock'],
    ['unix:///run/redis@main.sock', '/run/redis@main.sock'],
    ['unix:///run/redis.sock?password=a@/b', { at: '/run/redis.sock', password: 'a@/b' }],
    ['unix://me:pw@/run/redis.sock?db=2', { at: '/run/redis.sock', username: 'me', password: 'pw', database: 2 }],
    ['/run/redis.sock', '/run/redis.sock'],
    ['/run/redis.sock?db=2', { at: '/run/redis.sock', database: 2 }],
  ])('%j', (url, server) => {
    expect(parse(url)).toEqual([server])
  })

  test('as a URL object', () => {
    expect(parse(new URL('redis://:p%40w@cache:7000/2'))).toEqual([{ at: 'cache:7000', password: 'p@w', database: 2 }])
  })
})

describe('the database and parameters', () => {
  test.each<[string, object]>([
    ['redis://h/2', { database: 2 }],
    ['redis://h/2/', { database: 2 }],
    ['redis://h/0', { database: 0 }],
    ['localhost:1/2', { database: 2 }],
    ['redis://h?db=1', { database: 1 }],
    ['redis://h/?database=1', { database: 1 }],
    ['redis://h/1?db=1', { database: 1 }],
    ['redis://h?ssl=true', { tls: true }],
    ['redis://h?tls=1', { tls: true }],
    ['h:1?ssl=True', { tls: true }],
    ['rediss://h?tls=yes', { tls: true }],
    ['redis://h?family=0', { family: 0 }],
    ['redis://h?family=6', { family: 6 }],
    ['redis://h?protocol=2', { RESP: 2 }],
    ['redis://h?protocol=3&db=1', { RESP: 3, database: 1 }],
    ['redis://h?username=me&password=p%40%26+w=', { username: 'me', password: 'p@&+w=' }],
  ])('%s', (url, settings) => {
    expect(parse(url)).toEqual([{ at: expect.any(String), ...settings }])
  })

  test.each([
    ['redis://h?timeout=5', 'an unknown parameter "timeout". Valid parameters: db, '],
    ['redis://h?db=1&allowUsernameInURI=true', 'parameter "allowusernameinuri"'],
    ['redis://h?db=one', 'an invalid value for the parameter db'],
    ['redis://h?db=99999999999', 'an invalid value for the parameter db'],
    ['redis://h?tls=maybe', 'an invalid value for the parameter tls'],
    ['redis://h?tls', 'an invalid value for the parameter tls'],
    ['redis://h?family=5', 'an invalid value for the parameter family'],
    ['redis://h?password=', 'an invalid value for the parameter password'],
    ['redis://h/1?db=2', 'two different values for the database'],
    ['redis://:a@h?password=b', 'two different values for the password'],
    ['rediss://h?tls=false', 'enables TLS, but has a parameter that disables it'],
    ['redis://h/main', 'a numeric database'],
    ['redis://h/1/2', 'a numeric database'],
    ['redis://h/99999999999', 'a numeric database'],
    ['redis:///run/redis.sock', 'unix:///run/redis.sock'],
    ['redis://h/0#comment', 'must not contain a #'],
  ])('rejects %s: %s', (url, reason) => {
    const { option, message } = expectOptionError(() => parse(url))
    expect(option).toBe('url')
    expect(message).toContain(reason)
  })
})

describe('a password', () => {
  test.each([
    ['redis://:p%2Fw%40@h', 'p/w@'],
    ['redis://:p/w@h', 'p/w'],
    ['redis://:p?w@h', 'p?w'],
    ['redis://:p#w@h', 'p#w'],
    ['redis://:p@w@h', 'p@w'],
    ['redis://:p:w@h', 'p:w'],
    ['redis://:p,w@h', 'p,w'],
    ['redis://:12/34@h', '12/34'],
    ['redis://me:p/w?x=#@h', 'p/w?x=#'],
    ['redis://me:p@w/x@h', 'p@w/x'],
    ['redis://me:p@w?x@h', 'p@w?x'],
    ['redis://default:12,ab@h', '12,ab'],
    ['redis://me:100%@h', '100%'],
    ['redis://me:100%wrong@h', '100%wrong'],
    ['redis://:p%C3%A9@h', 'pé'],
    ['redis://:pé w@h', 'pé w'],
  ])('is parsed from %s', (url, password) => {
    expect(parse(url)).toEqual([expect.objectContaining({ at: 'h:6379', password })])
  })

  test.each([
    ['redis://me:12/s3cret@h', '/', '%2F'],
    ['redis://me:12?s3cret@h', '?', '%3F'],
    ['redis://me:12#s3cret@h', '#', '%23'],
    ['redis://s3cret/x@h', '/', '%2F'],
    // This is a comment after an address, not credentials for example.com.
    ['redis://cache:6379/0 # s3cret@example.com', '/', '%2F'],
    ['redis://:s3cret@h:1?name=a@b', '?', '%3F'],
    ['redis://:s3cret/x@h:1/0?name=a@b', '?', '%3F'],
    ['redis://:s3cret@h:1 # ask me@example.com', '#', '%23'],
    ['redis://:s3cret?x@h:1/0 # ask me@example.com', '#', '%23'],
    ['redis://:s3cret@a:1,:s3cret@b:1', ',', '%2C'],
    ['redis://a:1,me:s3cret@b:1', ',', '%2C'],
    ['redis://:s3cret%40%zz@h', '%', '%25'],
    ['redis://:s3cret%ff@h', '%', '%25'],
  ])('is ambiguous in %s: %s must be encoded as %s', (url, character, escaped) => {
    const { option, message } = expectOptionError(() => parse(url))
    expect(option).toBe('url')
    expect(message).toContain(`is ambiguous. Encode a ${character} in the username or password as ${escaped}`)
    expect(message).not.toContain('s3cret')
  })

  test.each([
    ['h:6380,password=s3cret,ssl=True,abortConnect=False', 'has the unsupported form name=value'],
    ['redis://h:6380,password=s3cret', "must be 'host:port'"],
    ['password=s3cret', 'has the unsupported form name=value'],
    ['h:6379:s3cret', 'Put a password before the host'],
    ['h:s3cret', 'Put a password before the host'],
    ['h:20242024', 'from 1 to 65535'],
    ['redis://h:6379:s3cret', 'Put a password before the host'],
    ['me:s3cret@h:6379', 'no scheme'],
    ['redis//me:s3cret@h', 'no scheme'],
    ['redis-cli -u redis://:s3cret@h', 'no scheme'],
    ['https://:s3cret@h', 'must start with redis://, rediss://'],
    ['redis://me:s3cret@[h', "must be 'host:port'"],
    ['redis://:s3cret@', 'has an empty host'],
    ['redis://h?s3cret', 'an unknown parameter. '],
    ['redis://h?s3cret=', 'an unknown parameter. '],
    ['redis://h?password=x&scret=y', 'an unknown parameter. '],
  ])('is not revealed when misplaced: %s', (url, reason) => {
    const errors = [expectOptionError(() => parse(url)), expectOptionError(() => targetsFromNodes([url], 'nodes'))]
    for (const { message } of errors) {
      expect(message).toContain(reason)
      expect(message).not.toMatch(/s3?cret|2024/)
    }
  })
})

describe('an unset environment variable', () => {
  test.each([
    '',
    ' ',
    '""',
    'undefined',
    'null',
    'undefined:6379',
    'redis://undefined:6379',
    'redis://null',
    'redis://',
    'redis:///2',
    'redis://:6379',
    ':6379',
    '6379',
    'h:',
    'redis://h:',
    'redis://h:undefined',
    'redis://h/undefined',
    'redis://:undefined@h',
    'redis://undefined:undefined@h',
    'a:1,',
    'a:1,,b:1',
    null,
  ])('%j never falls back to localhost', (url) => {
    const { option, message } = expectOptionError(() => parse(url))
    expect(option).toBe('url')
    expect(message).toContain('Check for an unset environment variable')
  })

  test.each(['redis://${REDIS_HOST}:6379', '%REDIS_HOST%:6379', '<host>:6379'])('rejects the unexpanded placeholder in %s', (url) => {
    expect(expectOptionError(() => parse(url)).option).toBe('url')
  })
})

describe('several servers', () => {
  const credentials = { password: 'pw' }

  test.each<[string, unknown[]]>([
    ['a:1,b:2', ['a:1', 'b:2']],
    ['a:1, b:2', ['a:1', 'b:2']],
    ['redis://a:1,b:2', ['a:1', 'b:2']],
    ['redis://a:1, redis://b:2', ['a:1', 'b:2']],
    ['/run/a.sock,/run/b.sock', ['/run/a.sock', '/run/b.sock']],
    [
      'redis://:pw@a:1,b:2',
      [
        { at: 'a:1', ...credentials },
        { at: 'b:2', ...credentials },
      ],
    ],
    [
      'rediss://:pw@a:1,b:2/3',
      [
        { at: 'a:1', ...credentials, tls: true, database: 3 },
        { at: 'b:2', ...credentials, tls: true, database: 3 },
      ],
    ],
    ['redis://:pw@a:1,redis://b:2', [{ at: 'a:1', ...credentials }, 'b:2']],
    [
      'redis://:pw@a:1,rediss://:other@b:2',
      [
        { at: 'a:1', ...credentials },
        { at: 'b:2', password: 'other', tls: true },
      ],
    ],
  ])('%s', (url, servers) => {
    expect(parse(url)).toEqual(servers)
    // Splitting the environment variable at its commas gives the same result.
    const nodes = url.split(',')
    if (!url.endsWith('/3')) expect(targetsFromNodes(nodes, 'nodes')).toEqual(targetsFromUrl(url))
  })

  test.each([
    ['a:1,rediss://b:2', 'must start with a scheme'],
    ['a:1,a:1', 'lists a:1 twice'],
    ['redis://a:1/2,b:2', 'after the last host'],
  ])('rejects %s: %s', (url, reason) => {
    expect(expectOptionError(() => parse(url)).message).toContain(reason)
  })
})

describe('a port', () => {
  test.each(['h:0', 'h:65536', 'redis://h:0', 'redis://h:99999'])('is out of range in %s', (url) => {
    expect(expectOptionError(() => parse(url)).message).toContain('from 1 to 65535')
  })

  test('after an IPv6 address requires brackets', () => {
    expect(expectOptionError(() => parse('::1:6379')).message).toContain('[::1]:6379')
  })
})

test.each([':', '/', ',', '@', '%', ' ', '?', '&', '#', '[', 'a,', ',redis://', 'a@', 'a@b?', '@/ ', '%4'])(
  'parses many repetitions of %j quickly',
  (part) => {
    // A regular expression with quadratic running time would take minutes on this input.
    const repeated = part.repeat(100_000)
    const before = process.cpuUsage()
    for (const url of [`${repeated}/`, `redis://${repeated}/x`]) expect(expectOptionError(() => parse(url)).option).toBe('url')
    expect(process.cpuUsage(before).user / 1_000).toBeLessThan(10_000)
  },
)
