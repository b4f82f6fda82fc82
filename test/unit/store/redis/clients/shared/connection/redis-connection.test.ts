import { expect, test } from 'vitest'
import { ClientError } from '../../../../../../../src/store/redis/clients/client.js'
import { defaultRetryDelayMs } from '../../../../../../../src/store/redis/clients/shared/connection/redis-connection.js'
import {
  createConnectionFixture,
  FakeTransport,
  openConnection,
  recordingListener,
} from '../../../../../../support/clients/fake-transport.js'

test('connects on demand, and only once', async () => {
  const { connection, transports, settled, events, lastTransport } = createConnectionFixture()
  await settled()
  expect(transports).toHaveLength(0)
  connection.start()
  connection.start()
  const opened = connection.whenOpen()
  await settled()
  expect(transports).toHaveLength(1)
  expect(connection.transport).toBeUndefined()
  lastTransport().accept()
  expect(await opened).toBe(lastTransport())
  connection.start()
  await settled()
  expect(transports).toHaveLength(1)
  expect(events).toEqual(['up'])
})

test('reconnects immediately after losing a stable connection', async () => {
  const fixture = createConnectionFixture()
  const transport = await openConnection(fixture)
  await fixture.clock.advance(1_000)
  transport.events.onConnectionLost(new Error('read ECONNRESET'))
  expect(fixture.connection.transport).toBeUndefined()
  expect(fixture.events).toEqual(['up', 'down host:1: read ECONNRESET'])
  await fixture.settled()
  expect(fixture.transports).toHaveLength(2)
  expect(transport.destroyCount).toBe(1)
  fixture.lastTransport().accept()
  await fixture.settled()
  expect(fixture.events.at(-1)).toBe('up')
})

test('backs off when a connection is lost right after it opens', async () => {
  const fixture = createConnectionFixture({ getRetryDelayMs: (failures) => failures * 10 })
  const transport = await openConnection(fixture)
  transport.events.onConnectionLost('gone')
  await fixture.settled()
  expect(fixture.transports).toHaveLength(1)
  await fixture.clock.advance(10)
  expect(fixture.transports).toHaveLength(2)
})

test('reports each failed attempt once, and retries after the delay', async () => {
  const delays: number[] = []
  const delayMs = (failures: number): number => {
    delays.push(failures)
    return 10 * failures
  }
  const fixture = createConnectionFixture({ getRetryDelayMs: delayMs })
  fixture.connection.start()
  for (const failures of [1, 2, 3]) {
    await fixture.settled()
    fixture.lastTransport().rejectConnect(new Error('connect ECONNREFUSED'))
    await fixture.settled()
    expect(fixture.events).toHaveLength(failures)
    await expect(fixture.connection.whenOpen()).rejects.toThrow('host:1: connect ECONNREFUSED')
    await fixture.clock.advance(10 * failures - 1)
    expect(fixture.transports).toHaveLength(failures)
    await fixture.clock.advance(1)
    expect(fixture.transports).toHaveLength(failures + 1)
  }
  expect(delays).toEqual([1, 2, 3])
})

test('retries only on demand when the delay is null', async () => {
  const fixture = createConnectionFixture({ getRetryDelayMs: () => null })
  fixture.connection.start()
  await fixture.settled()
  fixture.lastTransport().rejectConnect(new Error('no'))
  await fixture.clock.advance(60_000)
  expect(fixture.transports).toHaveLength(1)
  expect(fixture.clock.pending).toBe(0)
  fixture.connection.start()
  await fixture.settled()
  expect(fixture.transports).toHaveLength(2)
})

test('backs off from 20 ms to 1 s with full jitter, and longer after a rejected password', () => {
  const error = new ClientError('CONNECTION', 'x')
  const maxDelayMs = (failures: number): number => Math.max(...Array.from({ length: 2_000 }, () => defaultRetryDelayMs(failures, error)))
  expect(defaultRetryDelayMs(0, error)).toBe(0)
  expect(maxDelayMs(1)).toBeLessThanOrEqual(20)
  expect(maxDelayMs(3)).toBeGreaterThan(60)
  expect(maxDelayMs(3)).toBeLessThanOrEqual(80)
  expect(maxDelayMs(50)).toBeLessThanOrEqual(1_000)
  expect(defaultRetryDelayMs(1, new ClientError('REPLY', 'x', 'WRONGPASS'))).toBe(5_000)
})

test('times out a hanging attempt and discards its late success', async () => {
  const fixture = createConnectionFixture({ getRetryDelayMs: () => 10 })
  const opened = fixture.connection.whenOpen()
  opened.catch(() => {})
  await fixture.clock.advance(2_000)
  await expect(opened).rejects.toThrow('host:1: connection timed out after 2000 ms')
  const [first] = fixture.transports
  expect(first?.destroyCount).toBe(1)
  first?.accept()
  await fixture.settled()
  expect(fixture.connection.transport).toBeUndefined()
  expect(fixture.events).toEqual(['down host:1: connection timed out after 2000 ms'])
  await fixture.clock.advance(10)
  fixture.lastTransport().accept()
  await fixture.settled()
  expect(fixture.connection.transport).toBe(fixture.transports[1])
})

test('ignores events from a previous transport', async () => {
  const fixture = createConnectionFixture()
  const received: string[] = []
  const transport = await openConnection(fixture)
  await fixture.connection.subscribe('c', recordingListener(received))
  await fixture.clock.advance(1_000)
  transport.events.onConnectionLost('gone')
  await fixture.settled()
  fixture.lastTransport().accept()
  await fixture.settled()
  transport.events.onConnectionLost('gone again')
  expect(fixture.events).toEqual(['up', 'down host:1: gone', 'up'])
})

test('treats a failure to create the transport as a failed attempt', async () => {
  const fixture = createConnectionFixture({
    createTransport: () => {
      throw new Error('Cannot find package')
    },
  })
  await expect(fixture.connection.whenOpen()).rejects.toMatchObject({ code: 'CONNECTION', message: 'host:1: Cannot find package' })
  fixture.connection.close()
})

test('does not report a recovered error, and does not recover again after a successful connection', async () => {
  const fixture = createConnectionFixture({ recover: (error) => error.message.includes('HELLO'), getRetryDelayMs: () => 10 })
  const opened = fixture.connection.whenOpen()
  await fixture.settled()
  fixture.lastTransport().rejectConnect(new Error('ERR unknown command HELLO'))
  await fixture.settled()
  expect(fixture.transports).toHaveLength(2)
  fixture.lastTransport().accept()
  expect(await opened).toBe(fixture.transports[1])
  expect(fixture.events).toEqual(['up'])
  await fixture.clock.advance(5_000)
  fixture.lastTransport().events.onConnectionLost('gone')
  await fixture.clock.advance(10)
  fixture.lastTransport().rejectConnect(new Error('ERR unknown command HELLO'))
  await fixture.settled()
  expect(fixture.events.at(-1)).toContain('HELLO')
})

test('resubscribes before emitting up, and notifies listeners once their subscriptions are restored', async () => {
  const fixture = createConnectionFixture()
  const received: string[] = []
  const transport = await openConnection(fixture)
  await fixture.connection.subscribe('a', recordingListener(received))
  const unsubscribe = await fixture.connection.subscribe('b', recordingListener([]))
  await unsubscribe()
  expect(transport.sent).toEqual(['+a', '+b', '-b'])
  transport.events.onMessage('a', '1')
  transport.events.onMessage('b', 'x')
  await fixture.clock.advance(1_000)
  transport.events.onConnectionLost('gone')
  await fixture.settled()
  const order: string[] = []
  fixture.connection.watch({ up: () => order.push(`up after ${fixture.lastTransport().sent}`), down: () => {} })
  fixture.lastTransport().accept()
  await fixture.settled()
  expect(order).toEqual(['up after +a'])
  expect(received).toEqual(['1', 'restored'])
})

test('probes the server at most once per interval, and only when it is asked to', async () => {
  const fixture = createConnectionFixture()
  const transport = await openConnection(fixture)
  await fixture.connection.subscribe('a', recordingListener([]))
  fixture.connection.checkLiveness()
  expect(fixture.clock.pending).toBe(0)
  await fixture.clock.advance(3_000)
  expect([transport.sent, fixture.clock.pending]).toEqual([['+a'], 0])
  fixture.connection.checkLiveness()
  fixture.connection.checkLiveness()
  await fixture.clock.advance(1_500)
  expect([transport.sent, fixture.clock.pending, fixture.transports.length]).toEqual([['+a', expect.stringMatching(/^-/)], 0, 1])
})

test('replaces a dead subscriber connection within a second of a liveness check', async () => {
  const fixture = createConnectionFixture()
  const transport = await openConnection(fixture)
  await fixture.connection.subscribe('a', recordingListener([]))
  transport.unsubscribe = () => new Promise(() => {})
  await fixture.clock.advance(1_500)
  fixture.connection.checkLiveness()
  await fixture.clock.advance(750)
  expect(fixture.transports).toHaveLength(2)
  fixture.lastTransport().accept()
  await fixture.settled()
  expect([transport.destroyCount, fixture.transports.length]).toEqual([1, 3])
  fixture.lastTransport().accept()
  await fixture.settled()
  expect(fixture.lastTransport().sent).toEqual(['+a'])
  fixture.connection.close()
  expect(fixture.clock.pending).toBe(0)
})

test('retries a rejected resubscription while the connection is up', async () => {
  const fixture = createConnectionFixture()
  const received: string[] = []
  const transport = await openConnection(fixture)
  await fixture.connection.subscribe('a', recordingListener(received))
  await fixture.clock.advance(1_000)
  transport.events.onConnectionLost('gone')
  await fixture.settled()
  fixture.lastTransport().onSubscribe = () => Promise.reject(new Error('NOPERM no channel'))
  fixture.lastTransport().accept()
  await fixture.clock.advance(500)
  expect(received).toEqual([])
  fixture.lastTransport().onSubscribe = async () => {}
  await fixture.clock.advance(1_000)
  expect(received).toEqual(['restored'])
  expect(fixture.lastTransport().sent).toEqual(['+a', '+a'])
})

test('rejects and discards a subscription that the server denies', async () => {
  const fixture = createConnectionFixture()
  const transport = await openConnection(fixture)
  transport.onSubscribe = () => Promise.reject(new Error('NOPERM this user has no permissions to access one of the channels'))
  await expect(fixture.connection.subscribe('a', recordingListener([]))).rejects.toMatchObject({ code: 'REPLY', replyCode: 'NOPERM' })
  await fixture.clock.advance(1_000)
  transport.events.onConnectionLost('gone')
  await fixture.settled()
  fixture.lastTransport().accept()
  await fixture.settled()
  expect(fixture.lastTransport().sent).toEqual([])
})

test('redacts secrets and URL credentials from error messages', async () => {
  const fixture = createConnectionFixture({ getPassword: () => 's3cret', getRetryDelayMs: () => null })
  const opened = fixture.connection.whenOpen()
  await fixture.settled()
  fixture.lastTransport().rejectConnect(new Error('bad: redis://user:p%40ss@host:1/0 with s3cret'))
  await expect(opened).rejects.toThrow('bad: redis://***@host:1/0 with ***')
})

test('reconnect() replaces an open connection, and otherwise does nothing', async () => {
  const fixture = createConnectionFixture()
  fixture.connection.reconnect()
  await fixture.settled()
  expect(fixture.transports).toHaveLength(0)
  const transport = await openConnection(fixture)
  await fixture.clock.advance(1_000)
  fixture.connection.reconnect()
  fixture.connection.reconnect()
  await fixture.settled()
  expect(fixture.transports).toHaveLength(2)
  expect(transport.destroyCount).toBe(1)
})

test('redirect() replaces an open connection immediately, however recently it opened', async () => {
  const fixture = createConnectionFixture()
  const previous = await openConnection(fixture)
  await fixture.connection.subscribe('inbox', { message: () => {}, restored: () => fixture.events.push('restored') })
  fixture.connection.redirect('it is elsewhere')
  await fixture.settled()
  expect(fixture.events).toEqual(['up', 'down it is elsewhere'])
  expect(previous.destroyCount).toBe(1)
  expect(fixture.transports).toHaveLength(2)
  fixture.lastTransport().accept()
  await fixture.settled()
  expect(fixture.events.slice(2)).toEqual(['up', 'restored'])
})

test('redirect() aborts a pending attempt or backoff and starts a new attempt', async () => {
  const fixture = createConnectionFixture({ getRetryDelayMs: () => 60_000 })
  const opened = fixture.connection.whenOpen()
  await fixture.settled()
  const hanging = fixture.lastTransport()
  fixture.connection.redirect('it is elsewhere')
  await fixture.settled()
  expect(hanging.destroyCount).toBe(1)
  expect(fixture.transports).toHaveLength(2)
  hanging.accept()
  fixture.lastTransport().accept()
  expect(await opened).toBe(fixture.lastTransport())
  fixture.lastTransport().events.onConnectionLost('gone')
  await fixture.settled()
  expect(fixture.transports).toHaveLength(2)
  fixture.connection.redirect('it is elsewhere')
  await fixture.settled()
  expect(fixture.transports).toHaveLength(3)
})

test('redirect() does not connect before the first use or after close()', async () => {
  const fixture = createConnectionFixture()
  fixture.connection.redirect('it is elsewhere')
  await fixture.settled()
  expect(fixture.transports).toEqual([])
  await openConnection(fixture)
  fixture.connection.watch({ up: () => {}, down: () => fixture.connection.close() })
  fixture.connection.redirect('it is elsewhere')
  fixture.connection.redirect('it is elsewhere')
  await fixture.settled()
  expect(fixture.transports).toHaveLength(1)
  expect(fixture.clock.pending).toBe(0)
})

test('applies the process keep-alive setting to every new socket', async () => {
  const fixture = createConnectionFixture()
  fixture.connection.keepProcessAlive(true)
  const transport = await openConnection(fixture)
  expect(transport.keepsAlive).toBe(true)
  fixture.connection.keepProcessAlive(false)
  expect(transport.keepsAlive).toBe(false)
  await fixture.clock.advance(1_000)
  transport.events.onConnectionLost('gone')
  await fixture.settled()
  expect(fixture.lastTransport().keepsAlive).toBe(false)
})

test('close() leaves no transport or timer in any state', async () => {
  const idle = createConnectionFixture()
  idle.connection.close()
  await expect(idle.connection.whenOpen()).rejects.toMatchObject({ code: 'CLOSED' })
  expect(idle.transports).toHaveLength(0)

  const connecting = createConnectionFixture()
  const opened = connecting.connection.whenOpen()
  opened.catch(() => {})
  await connecting.settled()
  connecting.connection.close()
  await expect(opened).rejects.toMatchObject({ code: 'CLOSED' })
  connecting.lastTransport().accept()
  await connecting.settled()
  expect(connecting.connection.transport).toBeUndefined()
  expect(connecting.lastTransport().destroyCount).toBeGreaterThan(0)

  const up = createConnectionFixture()
  const transport = await openConnection(up)
  up.connection.close()
  transport.events.onConnectionLost('gone')
  await up.clock.advance(60_000)
  expect([transport.destroyCount, up.transports.length]).toEqual([1, 1])

  const waiting = createConnectionFixture()
  waiting.connection.start()
  await waiting.settled()
  waiting.lastTransport().rejectConnect(new Error('no'))
  await waiting.settled()
  waiting.connection.close()
  await waiting.clock.advance(60_000)
  expect(waiting.transports).toHaveLength(1)

  for (const { clock, events } of [idle, connecting, up, waiting]) {
    expect(clock.pending).toBe(0)
    expect(events.filter((text) => text.startsWith('down')).length).toBeLessThanOrEqual(1)
  }
})

test('destroys a transport that is still being created at close()', async () => {
  let finish: (transport: FakeTransport) => void = () => {}
  const transport = new FakeTransport({ onMessage: () => {}, onConnectionLost: () => {}, onChannelMoved: () => {} })
  const fixture = createConnectionFixture({ createTransport: () => new Promise((resolve) => (finish = resolve)) })
  fixture.connection.start()
  fixture.connection.close()
  finish(transport)
  await fixture.settled()
  expect(transport.destroyCount).toBe(1)
})
