import { RedisConnection, type RedisConnectionOptions } from '../../../src/store/redis/clients/shared/connection/redis-connection.js'
import type { Transport, TransportEvents } from '../../../src/store/redis/clients/shared/connection/transport.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'

/** A transport that the test controls. */
export class FakeTransport implements Transport {
  readonly sent: string[] = []
  keepsAlive: boolean | undefined
  destroyCount = 0
  accept = (): void => {}
  rejectConnect = (_error: unknown): void => {}
  onSubscribe: () => Promise<void> = async () => {}

  constructor(readonly events: TransportEvents) {}

  connect(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.accept = resolve
      this.rejectConnect = reject
    })
  }

  async send([name]: readonly string[]): Promise<unknown> {
    return name
  }

  subscribe(channels: string[]): Promise<void> {
    this.sent.push(`+${channels}`)
    return this.onSubscribe()
  }

  async unsubscribe(channels: string[]): Promise<void> {
    this.sent.push(`-${channels}`)
  }

  keepProcessAlive(active: boolean): void {
    this.keepsAlive = active
  }

  writeOnExit(args: readonly string[]): void {
    void this.send(args)
  }

  destroy(): void {
    this.destroyCount++
  }
}

export function createConnectionFixture(options: Partial<RedisConnectionOptions<FakeTransport>> = {}) {
  const clock = new FakeClock()
  const transports: FakeTransport[] = []
  const events: string[] = []
  const connection = new RedisConnection<FakeTransport>({
    createTransport: (events) => {
      transports.push(new FakeTransport(events))
      return getLast(transports)
    },
    label: 'host:1',
    connectTimeoutMs: 2_000,
    clock,
    ...options,
  })
  connection.watch({ up: () => events.push('up'), down: (error) => events.push(`down ${error.message}`) })
  const settled = (): Promise<void> => clock.advance(0)
  return { clock, transports, events, connection, settled, lastTransport: () => getLast(transports) }
}

export type ConnectionFixture = ReturnType<typeof createConnectionFixture>

function getLast(transports: FakeTransport[]): FakeTransport {
  const transport = transports.at(-1)
  if (!transport) throw new Error('no transport was created')
  return transport
}

export async function openConnection({ connection, lastTransport, settled }: ConnectionFixture): Promise<FakeTransport> {
  connection.start()
  await settled()
  lastTransport().accept()
  await settled()
  return lastTransport()
}

export const recordingListener = (received: string[]) => ({
  message: (payload: string) => received.push(payload),
  restored: () => received.push('restored'),
})
