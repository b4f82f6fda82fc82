import { Connection, type ConnectionOptions } from '../../../src/store/redis/clients/common/connection.js'
import type { Wire, WireEvents } from '../../../src/store/redis/clients/common/wire.js'
import { FakeClock } from '../../../src/testing/fake-clock.js'

/** A transport that the test controls. */
export class FakeWire implements Wire {
  readonly sent: string[] = []
  held: boolean | undefined
  destroyed = 0
  accept = (): void => {}
  refuse = (_error: unknown): void => {}
  subscribing: () => Promise<void> = async () => {}

  constructor(readonly events: WireEvents) {}

  connect(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.accept = resolve
      this.refuse = reject
    })
  }

  async send([name]: readonly string[]): Promise<unknown> {
    return name
  }

  subscribe(channels: string[]): Promise<void> {
    this.sent.push(`+${channels}`)
    return this.subscribing()
  }

  async unsubscribe(channels: string[]): Promise<void> {
    this.sent.push(`-${channels}`)
  }

  hold(active: boolean): void {
    this.held = active
  }

  destroy(): void {
    this.destroyed++
  }
}

export function scene(options: Partial<ConnectionOptions<FakeWire>> = {}) {
  const clock = new FakeClock()
  const transports: FakeWire[] = []
  const events: string[] = []
  const connection = new Connection<FakeWire>({
    makeWire: (events) => {
      transports.push(new FakeWire(events))
      return getLast(transports)
    },
    describe: 'host:1',
    attemptMs: 2_000,
    clock,
    ...options,
  })
  connection.watch({ up: () => events.push('up'), down: (error) => events.push(`down ${error.message}`) })
  const settled = (): Promise<void> => clock.advance(0)
  return { clock, wires: transports, told: events, connection, settled, last: () => getLast(transports) }
}

export type Scene = ReturnType<typeof scene>

function getLast(transports: FakeWire[]): FakeWire {
  const transport = transports.at(-1)
  if (!transport) throw new Error('no transport was created')
  return transport
}

export async function open({ connection, last, settled }: Scene): Promise<FakeWire> {
  connection.start()
  await settled()
  last().accept()
  await settled()
  return last()
}

export const listener = (received: string[]) => ({
  message: (payload: string) => received.push(payload),
  restored: () => received.push('restored'),
})
