import { expect, test } from 'vitest'
import { ProxyDetector } from '../../../../../../src/store/redis/clients/builtin/proxy-detector.js'
import { ClientError } from '../../../../../../src/store/redis/clients/client.js'
import type { Transport } from '../../../../../../src/store/redis/clients/shared/connection/transport.js'

const RESET = new ClientError('CONNECTION', 'read ECONNRESET')

test.each([
  [3, false],
  [Number.POSITIVE_INFINITY, true],
])('if %d connections break on HELLO, a proxy is detected: %s', async (resetCount, isDetected) => {
  const detector = new ProxyDetector()
  let helloCount = 1
  const send = async ([command]: readonly string[]) => (command === 'HELLO' && ++helloCount <= resetCount ? Promise.reject(RESET) : 'OK')
  for (let error = RESET; detector.recordConnectFailure(error) && !detector.isDetected; )
    error = await detector.probe({ send } as unknown as Transport).catch((cause) => cause)
  expect(detector.isDetected).toBe(isDetected)
})

test('a late reply on another connection does not undo the detection', async () => {
  const detector = new ProxyDetector()
  const createTransport = (reply: Promise<unknown>) =>
    ({ send: ([command]: readonly string[]) => (command === 'HELLO' ? Promise.reject(RESET) : reply) }) as unknown as Transport
  let sendReply = (_reply: unknown) => {}
  detector.recordConnectFailure(RESET)
  const lateProbe = detector.probe(createTransport(new Promise((resolve) => (sendReply = resolve))))
  while (!detector.isDetected)
    detector.recordConnectFailure(await detector.probe(createTransport(Promise.resolve())).catch((error) => error))

  sendReply(null)
  await expect(lateProbe).rejects.toThrow(RESET.message)
  expect(detector.isDetected).toBe(true)
})

test('the test is repeated after an attempt that was abandoned before the reply to HELLO', async () => {
  const detector = new ProxyDetector()
  detector.recordConnectFailure(RESET)
  await new Promise((onHello) => {
    const send = async ([command]: readonly string[]) => command === 'HELLO' && new Promise(() => onHello(undefined))
    void detector.probe({ send } as unknown as Transport)
  })

  // Otherwise, this connection would be used, although it has the handshake for a proxy.
  await expect(detector.probe({ send: async () => 'OK' } as unknown as Transport)).rejects.toThrow('has just started responding')
})
