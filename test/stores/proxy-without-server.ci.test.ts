import { createServer } from 'node:net'
import { describe, expect, onTestFinished, test } from 'vitest'
import { useLocksmiths } from '../support/locksmiths.js'
import { useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { until } from '../support/util/until.js'

/** A TCP proxy such as HAProxy accepts each connection, and closes it if it has no server. That looks like a wrong TLS setting. */

const mongodb = useRecordServer('mongodb-standalone')
const redis = useRedis()
const create = useLocksmiths()

/** Resolves to the port of a server that closes each connection. */
async function listenAndClose(): Promise<number> {
  const server = createServer((socket) =>
    socket
      .on('error', () => {})
      .resume()
      .end(),
  )
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void server.close())
  return (server.address() as { port: number }).port
}

/** Creates a locksmith, and a function that requests a lock and resolves to the warning about the outage. */
function open(url: string) {
  const messages: string[] = []
  const locksmith = create({ url, onWarning: ({ code, message }) => code === 'UNREACHABLE' && messages.push(message) })
  const getWarning = () => {
    locksmith.acquire('k').catch(() => {})
    return until(() => messages[0], { timeoutMs: 30_000 })
  }
  return { locksmith, getWarning }
}

describe('before the first connection', () => {
  const getWarning = async (url: string) => open(url.replace('HOST', `127.0.0.1:${await listenAndClose()}`)).getWarning()

  test.each(['redis://HOST', 'rediss://HOST', 'mongodb://HOST/db', 'mongodb://HOST/db?tls=true'])(
    '%s names the proxy before TLS',
    async (url) => {
      expect(await getWarning(url)).toMatch(/If the address is a proxy, check that \w+ is running behind it\. If the server .* TLS/)
    },
  )

  test.each(['postgres://app@HOST/db?sslmode=verify-full', 'mysql://app@HOST/db?ssl-mode=REQUIRED'])(
    '%s does not blame TLS',
    async (url) => {
      expect(await getWarning(url)).not.toMatch(/TLS|ssl/i)
    },
  )
})

test.each([
  ['Redis', () => redis.url],
  ['MongoDB', () => mongodb.url],
])('%s does not blame TLS if the settings have worked before', async (_, getUrl) => {
  const url = new URL(getUrl())
  const proxy = await TcpProxy.start(Number(url.port))
  url.port = `${proxy.port}`
  const { locksmith, getWarning } = open(url.href)
  await locksmith.using('k', () => {})

  proxy.routeTo(await listenAndClose())
  proxy.resetConnections()
  // The first request can fail on the old connection, before the driver has tried a new one.
  await locksmith.tryAcquire('other').catch(() => {})
  expect(await getWarning()).not.toContain('TLS')
})
