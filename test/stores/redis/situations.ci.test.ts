import { Redis } from 'ioredis-6'
import { toBlockableRedis } from '../../support/servers/blocks.js'
import { useRedis } from '../../support/servers/redis.js'
import { errorReplyCommand, startRewritingProxy } from '../../support/servers/rewriting-proxy.js'
import { reservePort } from '../../support/servers/server-setup.js'
import { testSituations, UNKNOWN_CODE } from '../../support/store/situation-suite.js'

const redis = useRedis({ shared: true })

testSituations({
  getPort: () => redis.port,
  getUrl: (port) => `redis://127.0.0.1:${port}`,
  openClient(url) {
    const client = new Redis(url).on('error', () => {})
    return { client, query: () => client.ping(), close: () => client.disconnect() }
  },
  async kill() {
    await redis.command('SAVE')
    await redis.server.kill()
    return () => redis.server.start()
  },
  async makeReadOnly() {
    await redis.command('REPLICAOF', '127.0.0.1', await reservePort())
    return () => redis.command('REPLICAOF', 'NO', 'ONE')
  },
  readOnlyCause: /READONLY|replica/,
  async failWrites(proxy) {
    let isFailing = true
    const error = errorReplyCommand(`NOVEL ${UNKNOWN_CODE}`)
    proxy.routeTo(await startRewritingProxy(redis, (args) => (isFailing && /^eval/i.test(`${args[0]}`) ? error : args)))
    proxy.resetConnections()
    return () => void (isFailing = false)
  },
  getServer: () => toBlockableRedis(redis.server),
  refusesUnknownErrors: true,
})
