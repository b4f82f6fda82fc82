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
