import { setTimeout as delay } from 'node:timers/promises'
import { BareRedis } from '../../../scripts/servers/bare-redis.mjs'

/** A reimplementation of halocksmith 2's observed algorithm, with which `protocol: 'setnx'` must share locks. */
export class V2Lock {
  /** The expiry time that this process last wrote. */
  private expiresAtS = 0

  private constructor(
    private readonly redis: BareRedis,
    private readonly key: string,
    /** In seconds. */
    private readonly timeout: number,
    private readonly retryTimeoutMs: number,
  ) {}

  static async connect(port: number, key: string, { timeout = 120, retryTimeoutMs = 5 } = {}): Promise<V2Lock> {
    return new V2Lock(await BareRedis.connect({ port }), key, timeout, retryTimeoutMs)
  }

  /** Makes one attempt to acquire the lock. */
  async tryAcquire(): Promise<boolean> {
    this.expiresAtS = nowSeconds() + this.timeout
    if ((await this.redis.command('SETNX', this.key, this.expiresAtS)) === 1) return true
    const current: string | null = await this.redis.command('GET', this.key)
    // A non-numeric value counts as expired, and so does a missing key.
    if (Number(current) > nowSeconds()) return false
    return (await this.redis.command('GETSET', this.key, this.expiresAtS)) === current
  }

  async acquire(): Promise<void> {
    while (!(await this.tryAcquire())) await delay(this.retryTimeoutMs)
  }

  /** Returns false if the lock has already expired, judged only by this process's clock. */
  async release(): Promise<boolean> {
    if (nowSeconds() >= this.expiresAtS) return false
    await this.redis.command('DEL', this.key)
    return true
  }

  close(): void {
    this.redis.close()
  }
}

function nowSeconds(): number {
  return Math.floor(Date.now() / 1_000)
}
