/** The adapter for ioredis-mock. Only lock requests fail, so that tests can import a module that creates a locksmith. */

import { ClientError, type RedisClient } from './client.js'

const REASON =
  'the client is an ioredis-mock, which cannot run the lock scripts: pass store: new TestStore(), which halocksmith/testing exports'

export class MockAdapter implements RedisClient {
  readonly library = 'ioredis-mock'
  readonly wake = 'none'
  readonly warnings = []
  readonly isUp = true

  command(): Promise<never> {
    return Promise.reject(new ClientError('REPLY', REASON, 'ERR'))
  }

  subscribe(): Promise<never> {
    return this.command()
  }

  watch(): () => void {
    return () => {}
  }

  connect(): void {}
  reconnect(): void {}
  keepProcessAlive(): void {}
  async close(): Promise<void> {}
}
