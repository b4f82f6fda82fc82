/** The detection of twemproxy, with the replies, failures and abandoned attempts of both connections in random order. */

import fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { replyError } from '../../../../../../src/store/redis/clients/client.js'
import type { Transport, TransportEvents } from '../../../../../../src/store/redis/clients/shared/connection/transport.js'
import { DuplicateClient } from '../../../../../../src/store/redis/clients/shared/external/duplicate-client.js'
import { ExternalServerClient } from '../../../../../../src/store/redis/clients/shared/external/external-server-client.js'
import { FakeClock } from '../../../../../../src/testing/fake-clock.js'
import { fuzzParams } from '../../../../../support/util/fuzz.js'

/** A real server may be taken for a proxy if this many consecutive tests break on HELLO. */
const TEST_COUNT = 4
const DATABASE = 2
const LOCK_SCRIPT = ['EVAL', 'lock', '1', 'name']
/** Exceeds the delay of any retry. */
const RETRY_MS = 1_000
const CONNECT_TIMEOUT_MS = 5_000
/** More than the round trips of a detection, and of the failed attempt before it. */
const SETTLING_STEP_COUNT = 30

/** What happens to a new connection. A server that is `full` accepts no more clients: it sends some error, and closes the connection. */
const FATES = ['healthy', 'refused', 'full', 'reset on connect', 'reset on GET', 'reset on HELLO', 'reset on EVAL'] as const
type Fate = (typeof FATES)[number]

const ROLES = ['commands', 'Pub/Sub'] as const
type Role = (typeof ROLES)[number]

/** A connection whose requests, beginning with `connect`, wait until the test answers them. */
class ManualTransport implements Transport {
  readonly requests: { args: readonly string[]; resolve(reply: unknown): void; reject(error: Error): void }[] = []
  readonly channels = new Set<string>()
  failure: Error | undefined

  constructor(
    readonly isProxy: boolean,
    readonly fate: Fate,
    private readonly events: TransportEvents,
  ) {}

  connect = () => this.send(['connect'])
  subscribe = (channels: string[]) => this.send(['SUBSCRIBE', ...channels])
  unsubscribe = (channels: string[]) => this.send(['UNSUBSCRIBE', ...channels])
  writeOnExit = () => {}
  keepProcessAlive = () => {}
  destroy = () => this.fail('the connection was aborted')

  send(args: readonly string[]): Promise<unknown> {
    return new Promise((resolve, reject) => (this.failure ? reject(this.failure) : this.requests.push({ args, resolve, reject })))
  }

  answer(): void {
    const [name, ...args] = this.requests[0]?.args ?? []
    const isForwarded = name === 'connect' || name === 'GET' || (name === 'EVAL' && args[1] !== '0')
    if (this.fate === 'refused') return this.fail('connect ECONNREFUSED')
    if (this.fate === `reset on ${name}` || (this.isProxy && !isForwarded)) return this.fail()

    const request = this.requests.shift()
    if (name === 'SUBSCRIBE') for (const channel of args) this.channels.add(channel)
    if (name === 'SELECT' && args[0] !== `${DATABASE}`) return request?.reject(replyError('ERR DB index is out of range'))
    if (this.fate !== 'full' || name === 'connect') return request?.resolve('OK')
    request?.reject(replyError('ERR too many connections'))
    this.fail()
  }

  fail(message = 'read ECONNRESET'): void {
    if (this.failure) return
    this.failure = new Error(message)
    this.events.onConnectionLost(this.failure)
    for (const { reject } of this.requests.splice(0)) reject(this.failure)
  }
}

/** An application's client that is set up for twemproxy. */
class ApplicationClient extends ExternalServerClient {
  readonly library = 'fake'
  readonly hasKeylessHandshake = false
  readonly selectedDatabase = DATABASE
  protected readonly isOpen = true
  protected isReady = true

  constructor(private readonly createTransport: (events: TransportEvents) => Transport) {
    super()
  }

  override get isOnlyDisconnected(): boolean {
    return true
  }

  override checkUntilDown(): void {}

  getSettings() {
    return { createTransport: this.createTransport }
  }

  setReady(isReady: boolean): void {
    if (isReady === this.isReady) return
    this.isReady = isReady
    if (isReady) this.emitUp()
    else this.emitDown()
  }

  /** Echoes the ID of an order check. Any other reply makes the caller rely on `selectedDatabase`. */
  protected async send(args: readonly string[]): Promise<unknown> {
    return args[3] ?? 'no search'
  }
}

/** The store's client, with the state of the address that it connects to. */
class Scenario {
  readonly clock = new FakeClock()
  readonly transports: ManualTransport[] = []
  readonly application = new ApplicationClient((events) => this.accept(events))
  readonly client = new DuplicateClient(this.application, this.clock)
  isSubscribed = false
  /** The number of consecutive attempts of the command connection that were closed on HELLO. Abandoned attempts do not count. */
  brokenTestCount = 0
  mayBeDetected = false

  constructor(
    public isProxy: boolean,
    /** Those of the next connections. Later ones are healthy. */
    public fates: Fate[],
  ) {}

  get open(): ManualTransport[] {
    return this.transports.filter(({ failure }) => failure === undefined)
  }

  private get commandConnection(): { transport?: ManualTransport; pendingTransport?: ManualTransport } {
    return Reflect.get(this.client, 'connection')
  }

  get hasSubscription(): boolean {
    return this.open.some(({ channels }) => channels.has('inbox'))
  }

  find(role: Role): ManualTransport | undefined {
    const { transport, pendingTransport } = this.commandConnection
    return this.open.find((each) => (each === (transport ?? pendingTransport)) === (role === 'commands'))
  }

  subscribe(): void {
    this.client.subscribe('inbox', { message: () => {}, restored: () => {} }).then(
      () => (this.isSubscribed = true),
      () => {},
    )
  }

  /** Answers the next request of a connection, or resets it. */
  async serve(transport: ManualTransport | undefined, isReset = false): Promise<void> {
    if (transport === undefined || (!isReset && transport.requests.length === 0)) return
    const isAttempt = transport === this.commandConnection.pendingTransport
    const isHello = transport.requests[0]?.args[0] === 'HELLO'
    if (isReset) transport.fail()
    else transport.answer()

    const isBroken = transport.failure !== undefined
    if (isAttempt && (isHello || isBroken)) this.brokenTestCount = isHello && isBroken ? this.brokenTestCount + 1 : 0
    this.mayBeDetected ||= this.brokenTestCount >= TEST_COUNT
    await this.advance(0)
  }

  async advance(ms: number): Promise<void> {
    await this.clock.advance(ms)
    const { isShardingProxy, lockDatabase } = this.client
    if (isShardingProxy) expect(this.mayBeDetected, 'the tests justify the detection').toBe(true)

    const { transport } = this.commandConnection
    if (transport === undefined || isShardingProxy) return
    expect(transport.isProxy, 'an undetected proxy is used').toBe(false)
    expect(Reflect.get(this.client, 'proxyDetector').isSuspected, 'a connection for a test is used').toBe(false)
    expect(lockDatabase).toBe(DATABASE)
  }

  /** Answers all requests, and lets the retries happen. */
  async settle(): Promise<void> {
    for (let step = 0; step < SETTLING_STEP_COUNT; step++) {
      const waiting = this.open.filter(({ requests }) => requests.length > 0)
      for (const transport of waiting) await this.serve(transport)
      if (waiting.length > 0) continue
      if (this.clock.pending === 0) return
      await this.advance(RETRY_MS)
    }
    throw new Error('the client keeps reconnecting')
  }

  private accept(events: TransportEvents): Transport {
    const fate = this.fates.shift() ?? 'healthy'
    const transport = new ManualTransport(this.isProxy, this.isProxy && fate === 'full' ? 'healthy' : fate, events)
    this.transports.push(transport)
    return transport
  }
}

/** `pick` returns the current connection of the step's role. */
const STEPS = {
  answer: (scenario, pick) => scenario.serve(pick()),
  'run ahead': async (scenario) => {
    for (let count = 0; count < TEST_COUNT; count++) await scenario.serve(scenario.find('commands'))
  },
  reset: (scenario, pick) => scenario.serve(pick(), true),
  'reset all': async (scenario) => {
    for (const transport of scenario.open) await scenario.serve(transport, true)
    await scenario.advance(RETRY_MS)
  },
  wait: (scenario) => scenario.advance(RETRY_MS),
  'time out': (scenario) => scenario.advance(CONNECT_TIMEOUT_MS),
  request: (scenario) => scenario.client.connect(),
  subscribe: (scenario) => scenario.subscribe(),
  'disconnect the application': (scenario) => scenario.application.setReady(false),
  'reconnect the application': (scenario) => {
    scenario.application.setReady(false)
    scenario.application.setReady(true)
  },
  'move to the proxy': (scenario) => {
    scenario.isProxy = true
  },
} satisfies Record<string, (scenario: Scenario, pick: () => ManualTransport | undefined) => void | Promise<void>>

type Step = readonly [name: keyof typeof STEPS, role?: Role]

const ALL_STEPS = Object.keys(STEPS) as Step[0][]
const MOVE: Step[] = [['move to the proxy'], ['reset all']]

/** Faults come in series, as they do in an outage. */
const anyFates = fc
  .array(fc.tuple(fc.constantFrom(...FATES), fc.integer({ min: 1, max: 2 * TEST_COUNT })), { maxLength: 5 })
  .map((series) => series.flatMap(([fate, count]) => Array<Fate>(count).fill(fate)))

async function run(scenario: Scenario, steps: readonly Step[]): Promise<void> {
  for (const [name, role = 'commands'] of steps) {
    await STEPS[name](scenario, () => scenario.find(role))
    await scenario.advance(0)
  }

  // The faults end, and so do the connections to a server that the address has left.
  scenario.fates = []
  for (const transport of scenario.open) {
    if (transport.fate !== 'healthy' || transport.isProxy !== scenario.isProxy) await scenario.serve(transport, true)
  }
  scenario.application.setReady(true)
  scenario.client.connect()
  await scenario.advance(0)
  await scenario.settle()
}

test.each([
  ['a real server', false, ALL_STEPS.filter((name) => name !== 'move to the proxy'), []],
  ['twemproxy', true, ALL_STEPS, []],
  ['a server that may be replaced by twemproxy', false, ALL_STEPS, []],
  ['twemproxy that has just replaced a server', false, ALL_STEPS, MOVE],
])('%s is recognized, whatever happens to the connections', async (_, isProxy, stepNames, firstSteps) => {
  // The jitter of the retries would make a seed irreproducible.
  const random = vi.spyOn(Math, 'random').mockReturnValue(0.5)
  onTestFinished(() => random.mockRestore())
  const anyReply = fc.constantFrom<Step[0]>('answer', 'run ahead')
  const anyStepName = fc.oneof({ weight: 3, arbitrary: anyReply }, { weight: 1, arbitrary: fc.constantFrom(...stepNames) })
  const anySteps = fc.array(fc.tuple(anyStepName, fc.constantFrom(...ROLES)), { maxLength: 40, size: 'max' })

  const property = fc.asyncProperty(fc.boolean(), fc.oneof(fc.constant([]), anyFates), anySteps, async (startsSubscribed, fates, steps) => {
    const scenario = new Scenario(isProxy, [])
    const { client } = scenario
    try {
      if (startsSubscribed) await run(scenario, [['subscribe']])
      scenario.fates = [...fates]
      await run(scenario, [...firstSteps, ...steps])

      if (scenario.isProxy) expect(client.isShardingProxy).toBe(true)
      const reply = client.command(LOCK_SCRIPT)
      await Promise.all([expect(reply).resolves.toBe('OK'), scenario.settle()])
      if (!client.isShardingProxy) expect(scenario.hasSubscription).toBe(scenario.isSubscribed)
    } finally {
      await client.close()
    }
  })
  await fc.assert(property, fuzzParams(200))
})

test('the Pub/Sub connection stays closed behind twemproxy, and resumes on a real server', async () => {
  const scenario = new Scenario(false, [])
  onTestFinished(() => scenario.client.close())
  await run(scenario, [['subscribe']])
  await run(scenario, MOVE)
  expect([scenario.open.length, scenario.clock.pending]).toEqual([1, 0])

  // Only a failed attempt revises the detection.
  scenario.isProxy = false
  scenario.fates = ['refused']
  await STEPS['reset all'](scenario)
  await scenario.settle()
  expect(scenario.hasSubscription).toBe(true)
})
