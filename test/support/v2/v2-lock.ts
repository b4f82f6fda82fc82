import { createRequire } from 'node:module'
import { setTimeout as delay } from 'node:timers/promises'
import { BareRedis } from '../../../scripts/servers/bare-redis.mjs'

/** haredis calls `util.isArray`, which Node.js 23 has removed. */
export const NO_HAREDIS =
  Number(process.versions.node.split('.')[0]) >= 23 ? 'not applicable: haredis needs Node.js 22 or earlier' : undefined

interface Connection {
  command(name: string, ...args: (string | number)[]): Promise<unknown>
  close(): void
}

interface V2LockOptions {
  /** In seconds. */
  readonly timeout?: number
  readonly retryTimeoutMs?: number
}

/** A reimplementation of halocksmith 2's observed algorithm, with which the `setnx` protocol must share locks. */
export class V2Lock {
  /** The expiry time that this process last wrote. */
  private expiresAtS = 0

  private constructor(
    private readonly redis: Connection,
    private readonly key: string,
    private readonly options: V2LockOptions,
  ) {}

  static async connect(port: number, key: string, options: V2LockOptions = {}): Promise<V2Lock> {
    return new V2Lock(await BareRedis.connect({ port }), key, options)
  }

  /** Connects through haredis, as halocksmith 2 does. That makes independent servers one replica set before the first command. */
  static async connectToNodes(nodes: readonly string[], key: string, options: V2LockOptions = {}): Promise<V2Lock> {
    const client = createRequire(import.meta.url)('haredis').createClient([...nodes], { log_level: 0 })
    await new Promise((resolve) => client.once('ready', resolve))

    const command = (name: string, ...args: (string | number)[]) =>
      new Promise((resolve, reject) => {
        // Without `slaveOk(false)`, haredis may send a read to a replica.
        client.slaveOk(false)[name.toLowerCase()](...args, (error: unknown, reply: unknown) => (error ? reject(error) : resolve(reply)))
      })
    const close = () => {
      client.end(false)
      // `end()` removes all listeners, so a later error of a socket would be uncaught.
      for (const node of client.nodes) for (const { stream } of node.clients) stream?.on('error', () => {})
    }
    return new V2Lock({ command, close }, key, options)
  }

  /** Makes one attempt to acquire the lock. */
  async tryAcquire(): Promise<boolean> {
    if ((await this.redis.command('SETNX', this.key, this.startLease())) === 1) return true
    if (isInFuture(await this.redis.command('GET', this.key))) return false
    // If another process was faster, this overwrites its value and still fails.
    return !isInFuture(await this.redis.command('GETSET', this.key, this.startLease()))
  }

  async acquire(): Promise<void> {
    while (!(await this.tryAcquire())) await delay(this.options.retryTimeoutMs ?? 5)
  }

  /** Returns false if the lock has already expired, judged only by this process's clock. */
  async release(): Promise<boolean> {
    if (!isInFuture(this.expiresAtS)) return false
    await this.redis.command('DEL', this.key)
    return true
  }

  close(): void {
    this.redis.close()
  }

  private startLease(): number {
    this.expiresAtS = nowSeconds() + (this.options.timeout ?? 120)
    return this.expiresAtS
  }
}

/** A non-numeric value counts as expired, and so does a missing key. */
function isInFuture(seconds: unknown): boolean {
  return Number(seconds) > nowSeconds()
}

function nowSeconds(): number {
  return Math.floor(Date.now() / 1_000)
}
