// @ts-check
/** Starts a server, then exits in the way that the test requests. */
import { startRedis } from '../../../../scripts/servers/redis-server.mjs'
import { args, onMessage, send } from './channel.mjs'

const server = await startRedis(args)
onMessage(({ type }) => {
  if (type === 'exit') process.exit(0)
  if (type === 'throw') throw new Error('nobody catches this')
})
send({ type: 'started', pid: server.pid, dir: server.dir })
