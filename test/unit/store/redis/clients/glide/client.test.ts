import { expect, test, vi } from 'vitest'
import { ClientError } from '../../../../../../src/store/redis/clients/client.js'
import { GlideAdapter } from '../../../../../../src/store/redis/clients/glide/client.js'
import { type GlideClient, translateGlideError } from '../../../../../../src/store/redis/clients/glide/library.js'
import { GlideSubscriber } from '../../../../../../src/store/redis/clients/glide/subscriber.js'
import { FakeClock } from '../../../../../../src/testing/index.js'

/** GLIDE emits no connection events, so the adapter infers the connection state from the results of commands. */

class TimeoutError extends Error {
  override readonly name = 'TimeoutError'
}

class ConnectionError extends Error {
  override readonly name = 'ConnectionError'
}

class RequestError extends Error {
  override readonly name = 'RequestError'
}

interface SentCommand {
  readonly args: readonly string[]
  resolve(reply: unknown): void
  reject(error: Error): void
}

function setup() {
  const clock = new FakeClock()
  const sent: SentCommand[] = []
  const fake = {
    isClosed: false,
    customCommand: (args: readonly string[]) => new Promise((resolve, reject) => sent.push({ args, resolve, reject })),
  }
  const adapter = new GlideAdapter(fake as unknown as GlideClient, clock)
  const events: string[] = []
  adapter.watch({ up: () => events.push('up'), down: (error) => events.push(`down: ${error.message}`) })
  const take = (name: string): SentCommand => {
    const next = sent.shift()
    if (next?.args[0] !== name) throw new Error(`unexpected command: ${next?.args}`)
    return next
  }
  return { clock, fake, adapter, events, sent, take }
}

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

test('stays up after a single timeout if the server replies to the probe', async () => {
  const { adapter, events, take } = setup()
  const slow = adapter.command(['GET', 'k'])
  take('GET').reject(new TimeoutError('timed out'))
  await expect(slow).rejects.toMatchObject({ code: 'CONNECTION' })
  expect(adapter.isUp).toBe(true)
  take('PING').resolve('PONG')
  await tick()
  expect(events).toEqual([])
})

test('is down while the server does not reply, and sends one probe at a time', async () => {
  const { clock, adapter, events, sent, take } = setup()
  const slow = [adapter.command(['GET', 'k']), adapter.command(['GET', 'k'])]
  for (const reply of slow) {
    take('GET').reject(new TimeoutError('timed out'))
    await expect(reply).rejects.toBeInstanceOf(ClientError)
  }
  const downEvent = "down: no response within the client's requestTimeout"
  for (const downs of [1, 2, 3]) {
    take('PING').reject(new TimeoutError('timed out'))
    await tick()
    expect(events).toEqual(Array(downs).fill(downEvent))
    expect(sent).toEqual([])
    await expect(adapter.command(['GET', 'k'])).rejects.toMatchObject({ code: 'CONNECTION' })
    adapter.reconnect()
    expect(sent).toEqual([])
    await clock.advance(100)
  }
  take('PING').resolve('PONG')
  await tick()
  expect(events.at(-1)).toBe('up')
  expect(adapter.isUp).toBe(true)
})

test('goes down immediately on a connection error, which fails all commands', async () => {
  const { adapter, events, take } = setup()
  const lost = adapter.command(['GET', 'k'])
  take('GET').reject(new ConnectionError('Received connection error'))
  await expect(lost).rejects.toMatchObject({ code: 'CONNECTION' })
  expect(events).toEqual(['down: Received connection error'])
  take('PING').reject(new RequestError('An error was signalled by the server: - BusyLoadingError: wait'))
  await tick()
  expect(events.at(-1)).toBe('up')
})

test('stops probing after close()', async () => {
  const { clock, adapter, events, sent, take } = setup()
  const lost = adapter.command(['GET', 'k'])
  take('GET').reject(new ConnectionError('lost'))
  await expect(lost).rejects.toBeInstanceOf(ClientError)
  take('PING').reject(new TimeoutError('timed out'))
  await tick()
  await adapter.close()
  await clock.advance(1_000)
  expect(sent).toEqual([])
  expect(events).toHaveLength(2)
  expect(adapter.isUp).toBe(false)
})

test('sends EVALSHA only after the script source was sent on the current connection', async () => {
  const { adapter, sent, take } = setup()
  const sha = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db'
  const noScript = { code: 'REPLY', replyCode: 'NOSCRIPT' }
  await expect(adapter.command(['EVALSHA', sha, '0'])).rejects.toMatchObject(noScript)
  expect(sent).toEqual([])
  void adapter.command(['EVAL', 'return 1', '0'])
  take('EVAL').resolve(1)
  const lost = adapter.command(['EVALSHA', sha, '0'])
  take('EVALSHA').reject(new ConnectionError('lost'))
  await expect(lost).rejects.toMatchObject({ code: 'CONNECTION' })
  take('PING').resolve('PONG')
  await tick()
  await expect(adapter.command(['EVALSHA', sha, '0'])).rejects.toMatchObject(noScript)
})

function createRespondingClient() {
  return { customCommand: vi.fn(async () => 'OK'), subscribe: async () => {}, unsubscribe: async () => {}, close: vi.fn() }
}

function createExternalClient(createClient: () => Promise<unknown>): GlideClient {
  return { ...createRespondingClient(), config: {}, constructor: { createClient } } as unknown as GlideClient
}

test('tries another duplicate again after createClient has rejected', async () => {
  const clock = new FakeClock()
  const [first, second] = [createRespondingClient(), createRespondingClient()]
  const createClient = vi.fn().mockResolvedValueOnce(first).mockRejectedValueOnce(new Error('too many open files'))
  createClient.mockResolvedValue(second)
  const adapter = new GlideAdapter({ ...createExternalClient(createClient), invokeScriptWithRoute: () => {} }, clock)
  adapter.useDuplicate().connect()
  await tick()
  adapter.refreshTopology('READONLY')
  await tick()
  expect([adapter.isUp, first.close.mock.calls.length]).toEqual([true, 0])
  await clock.advance(1_000)
  adapter.refreshTopology('READONLY')
  await tick()
  await adapter.command(['GET', 'k'])
  expect(second.customCommand).toHaveBeenLastCalledWith(['GET', 'k'], expect.anything())
  await adapter.close()
})

test('replaces the Pub/Sub client on the next attempt after createClient has rejected', async () => {
  const first = createRespondingClient()
  const createClient = vi.fn().mockResolvedValueOnce(first).mockRejectedValueOnce(new Error('too many open files'))
  createClient.mockResolvedValue(createRespondingClient())
  const subscriber = new GlideSubscriber(createExternalClient(createClient), new FakeClock())
  const restored = vi.fn()
  await subscriber.subscribe('exact', 'inbox', { message: () => {}, restored })
  await subscriber.replaceClient()
  expect(first.close).not.toHaveBeenCalled()
  await subscriber.replaceClient()
  await tick()
  expect(first.close).toHaveBeenCalledOnce()
  expect(restored).toHaveBeenCalledOnce()
  subscriber.close()
})

test.each([
  ['An error was signalled by the server: - PermissionDenied: no', 'REPLY', 'NOPERM', 'NOPERM no'],
  ['An error was signalled by the server: - SomethingNew: text', 'REPLY', 'ERR', 'SomethingNew text'],
  ['CUSTOM_CODE: a text', 'REPLY', 'CUSTOM_CODE', 'CUSTOM_CODE: a text'],
  ['Standalone connect failed - IoError: Connection refused', 'CONNECTION', '', 'Standalone connect failed - IoError: Connection refused'],
])('%s', (text, code, replyCode, message) => {
  expect(translateGlideError(new RequestError(text))).toMatchObject({ code, replyCode, message })
})
