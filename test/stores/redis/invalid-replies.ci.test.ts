import fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { getRejection } from '../../support/locksmiths.js'
import { type FakeReply, RawReply, startFakeServer } from '../../support/servers/fake-server.js'
import { fuzzParams, hostileReply } from '../../support/util/fuzz.js'

/**
 * A server that sends arbitrary replies. It may grant whatever it likes, but it cannot crash the process or block it for longer than the
 * request timeout.
 */

async function open(reply: FakeReply): Promise<Locksmith> {
  const { port, close } = await startFakeServer(reply)
  const locksmith = createLocksmith({ url: `redis://127.0.0.1:${port}` })
  onTestFinished(() => locksmith.close().then(close))
  return locksmith
}

const NOW_US = 1_700_000_000_000_000

test('rejects arbitrary replies with LOCK_UNAVAILABLE and a cause', async () => {
  let nextReply: unknown
  let isWrapped = false
  const locksmith = await open((_, args) => (isWrapped ? [`${args.at(-1)}${NOW_US}`, nextReply] : nextReply))
  const property = fc.asyncProperty(hostileReply, fc.boolean(), async (reply, hasCallId) => {
    nextReply = reply
    isWrapped = hasCallId
    const error = await getRejection(locksmith.tryAcquire('a'))
    expect(error).toMatchObject({ code: 'LOCK_UNAVAILABLE', key: 'a', cause: expect.any(Error) })
  })
  await fc.assert(property, fuzzParams(60))
})

test('accepts only a well-formed grant, and for no longer than the requested lease', async () => {
  let nextReply = ''
  const locksmith = await open((_, args) => `${args.at(-1)}${NOW_US}\n${nextReply}`)
  nextReply = `1 7 ${Number.MAX_SAFE_INTEGER} 0`
  const lock = await locksmith.acquire('a', { ttlMs: 5_000 })
  expect(lock.fencingToken).toBe(7)
  expect(lock.remainingMs).toBeLessThan(5_000)
  for (nextReply of ['1 -7 5000 0', '1 7 -5000 0', '1 7 5000', '1 9007199254740993 5000 0', '1 7 5e3 0', '0 -1 5 1', '1']) {
    expect(await getRejection(locksmith.acquire('b'))).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: expect.any(Error) })
  }
})

test.concurrent.for([
  'hello\r\n',
  '\0\0\0\0',
  '$-5\r\n',
  '$99999999999999\r\n',
  '*99999999999\r\n',
  '*1\r\n'.repeat(200_000),
  ':abc\r\n',
  ',x\r\n',
  '#x\r\n',
  '=2\r\nab\r\n',
  `(${'9'.repeat(10_000)}\r\n`,
  '>0\r\n',
  '>1\r\n%1\r\n+a\r\n+b\r\n',
  '>3\r\n$7\r\nmessage\r\n$1\r\nx\r\n$1\r\ny\r\n',
  '+OK\r\n'.repeat(50),
  '-\r\n',
  '',
])('rejects the invalid RESP data %.30j without hanging', async (bytes) => {
  const { port, close } = await startFakeServer(() => new RawReply(bytes))
  const locksmith = createLocksmith({ url: `redis://127.0.0.1:${port}` })
  expect(await getRejection(locksmith.tryAcquire('a'))).toMatchObject({ code: 'LOCK_UNAVAILABLE', cause: expect.any(Error) })
  await locksmith.close()
  close()
})
