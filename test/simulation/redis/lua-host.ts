/** The real Redis server that runs the package's Lua. Each call blocks, so that it takes no virtual time and nothing else runs meanwhile. */

import { once } from 'node:events'
import { readFileSync, readSync, writeSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { startRedis } from '../../../scripts/servers/redis-server.mjs'
import { encodeCommand, RespDecoder } from '../../../src/store/redis/clients/builtin/resp.js'

const ENVIRONMENT = readFileSync(new URL('environment.lua', import.meta.url), 'utf8')
/** Larger hashes list their fields in a random order. */
const ARGS = ['--unixsocket', 'redis.sock', '--hash-max-listpack-entries', '100000', '--hash-max-listpack-value', '1000000']

export class LuaHost {
  private readonly digests = new Map<string, string>()
  private readonly buffer = Buffer.alloc(65_536)
  private readonly replies: unknown[] = []
  private readonly decoder = new RespDecoder((reply) => this.replies.push(reply))

  private constructor(
    private readonly fd: number,
    readonly stop: () => Promise<void>,
  ) {}

  static async start(): Promise<LuaHost> {
    const server = await startRedis({ args: ARGS })
    const socket = connect(join(server.dir, 'redis.sock')).pause()
    await once(socket, 'connect')
    // Node.js has no public way to read from a socket synchronously.
    const handle = Reflect.get(socket, '_handle')
    handle.setBlocking(true)
    const host = new LuaHost(handle.fd, () => server.stop().finally(() => socket.destroy()))
    if ((host.command('COMMAND', 'INFO', 'PEXPIRETIME') as unknown[])[0]) return host
    await host.stop()
    throw new Error('The simulation needs Redis 7 or later, or Valkey')
  }

  /** @throws Error if the server rejects the command */
  command(...args: string[]): unknown {
    const request = Buffer.from(encodeCommand(args))
    for (let offset = 0; offset < request.length; ) offset += writeSync(this.fd, request, offset)
    while (this.replies.length === 0) {
      const length = readSync(this.fd, this.buffer)
      if (length === 0) throw new Error('redis-server has closed the connection')
      this.decoder.write(Buffer.from(this.buffer.subarray(0, length)))
    }
    const reply = this.replies.pop()
    if (reply instanceof Error) throw reply
    return reply
  }

  /** Runs a script in `environment.lua`, which describes the first two arguments and the result. */
  run(source: string, keys: readonly string[], args: readonly string[]): [reply: unknown, ...published: [string, string][]] {
    const digest = this.digests.get(source) ?? `${this.command('SCRIPT', 'LOAD', ENVIRONMENT.split('--- @script').join(source))}`
    this.digests.set(source, digest)
    return this.command('EVALSHA', digest, `${keys.length}`, ...keys, ...args) as [unknown]
  }

  /** In sorted order. */
  listKeys(database: number, pattern = '*'): string[] {
    this.command('SELECT', `${database}`)
    return (this.command('KEYS', pattern) as string[]).sort()
  }

  clear(database: number): void {
    this.command('SELECT', `${database}`)
    this.command('FLUSHDB')
  }

  copy(from: number, to: number): void {
    this.clear(to)
    for (const key of this.listKeys(from)) this.command('COPY', key, key, 'DB', `${to}`)
  }
}
