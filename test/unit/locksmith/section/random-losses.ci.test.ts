// Random programs of nested `reentrant` calls on several names, which lose locks and fail to release them.

import { afterEach, expect, test, vi } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import { StoreFailure } from '../../../../src/store/store.js'
import { FakeClock, TestStore } from '../../../../src/testing/index.js'
import { sleep } from '../../../../src/util/async/timeout.js'
import { Random } from '../../../support/util/random.mjs'

const PROGRAM_COUNT = 200
const NAMES = ['a', 'b', 'c', 'd']
const MAX_DEPTH = 2
const TTL_MS = 30_000
/** Concurrent calls can deadlock, and a lock whose release has failed is busy. */
const WAIT_MS = 200
const MAX_DURATION_MS = 300_000

interface Call {
  readonly names: readonly string[]
  readonly ending: 'return' | 'throw' | 'block'
  readonly ownError: Error
  hasStarted: boolean
  hasLost: boolean
  outcome: string
}

/** The running call that has acquired a name from the store, and all running calls that rely on it. */
interface Grant {
  readonly owner: Call
  readonly users: Set<Call>
}

class Program {
  readonly clock = new FakeClock()
  readonly store = new TestStore({ clock: this.clock })
  readonly locksmith: Locksmith
  readonly calls: Call[] = []
  readonly refusedNames = new Set<string>()
  private readonly grants = new Map<string, Grant>()
  private readonly releaseFailures = new Map<string, 'refused' | 'unreachable'>()

  constructor(private readonly random: Random) {
    const release = this.store.release.bind(this.store)
    this.store.release = async (name, ...args) => {
      const kind = this.releaseFailures.get(name)
      if (kind === undefined) return release(name, ...args)
      if (kind === 'refused') this.refusedNames.add(name)
      throw new StoreFailure(kind, 'the release failed')
    }
    this.locksmith = createLocksmith({ store: this.store })
  }

  async run(): Promise<void> {
    void this.call(0)
    const isRunning = () => this.calls.some(({ outcome }) => outcome === 'pending')
    for (let elapsedMs = 0; isRunning() && elapsedMs < MAX_DURATION_MS; elapsedMs += 1_000) await this.clock.advance(1_000)
    this.releaseFailures.clear()
  }

  async getHeldNames(): Promise<string[]> {
    return (await this.store.query({})).held.map(({ name }) => name)
  }

  private async call(depth: number): Promise<void> {
    const { random, locksmith } = this
    const names = random.shuffle(NAMES).slice(0, random.intInRange([1, 3]))
    const ending = random.pick(['return', 'return', 'throw', 'block'] as const)
    const call: Call = { names, ending, ownError: new Error('own'), hasStarted: false, hasLost: false, outcome: 'pending' }
    this.calls.push(call)
    const options = { reentrant: true, throwIfLost: random.pick([undefined, true]), ttlMs: TTL_MS, waitMs: WAIT_MS }
    try {
      if (ending === 'block') {
        await using _ = await locksmith.acquire(names, options)
        // Only a callback shares its locks.
        await this.work(call, MAX_DEPTH)
      } else {
        await locksmith.using(names, options, () => this.work(call, depth))
      }
      call.outcome = 'resolved'
    } catch (error) {
      call.outcome = error === call.ownError ? 'own error' : (Object(error).code ?? `${error}`)
    }
  }

  private async work(call: Call, depth: number): Promise<void> {
    const { random, grants } = this
    call.hasStarted = true
    for (const name of call.names) {
      if (!grants.has(name)) grants.set(name, { owner: call, users: new Set() })
      grants.get(name)?.users.add(call)
    }

    for (let steps = random.intInRange([1, 4]); steps > 0; steps--) {
      await this.step(depth)
      await sleep(this.clock, random.intInRange([1, 50]))
    }

    for (const name of call.names) {
      grants.get(name)?.users.delete(call)
      if (grants.get(name)?.owner === call) this.endGrant(name)
    }
    if (call.ending === 'throw') throw call.ownError
  }

  private async step(depth: number): Promise<void> {
    const { random } = this
    const name = random.pick(NAMES)
    const action = random.pick(['nest', 'nest', 'nest without waiting', 'nest without waiting', 'lose', 'refused', 'unreachable'] as const)
    if (action === 'refused' || action === 'unreachable') {
      this.releaseFailures.set(name, action)
    } else if (action === 'lose') {
      if (this.endGrant(name)) await this.store.loseLock(name)
    } else if (depth < MAX_DEPTH) {
      const nested = this.call(depth + 1)
      if (action === 'nest') await nested
    }
  }

  /** Returns whether a running call held the name. */
  private endGrant(name: string): boolean {
    for (const user of this.grants.get(name)?.users ?? []) user.hasLost = true
    return this.grants.delete(name)
  }
}

function getAllowedOutcomes({ names, ending, hasStarted, hasLost }: Call, refusedNames: ReadonlySet<string>): string[] {
  // A name can be lost while the call waits for the others.
  if (!hasStarted) return ['LOCK_TIMEOUT', 'LOCK_UNAVAILABLE']
  if (ending === 'throw') return ['own error']
  if (hasLost) return ['LOCK_LOST']
  // Unlike a callback, a block fails if its release is refused.
  return ending === 'block' && names.some((name) => refusedNames.has(name)) ? ['resolved', 'LOCK_UNAVAILABLE'] : ['resolved']
}

afterEach(() => vi.restoreAllMocks())

test('a call rejects with its own error, or else if it has lost a name, and nothing stays held', async () => {
  vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  const seen = new Set<string>()
  for (let seed = 1; seed <= PROGRAM_COUNT; seed++) {
    // For the delays of polls and retries.
    const delays = new Random(seed)
    vi.spyOn(Math, 'random').mockImplementation(() => delays.next())
    const program = new Program(new Random(seed))
    const { calls, clock, refusedNames } = program
    await program.run()
    for (const [index, call] of calls.entries()) {
      expect(getAllowedOutcomes(call, refusedNames), `seed ${seed}, call ${index}`).toContain(call.outcome)
      if (call.hasStarted) seen.add(`${call.ending} ${call.hasLost}`)
    }

    // A release without a reply is repeated. After a refused one, the lock expires.
    await clock.advance(5_000)
    expect([...refusedNames], `seed ${seed}`).toEqual(expect.arrayContaining(await program.getHeldNames()))
    await clock.advance(TTL_MS)
    expect(await program.getHeldNames(), `seed ${seed}`).toEqual([])
    await program.locksmith.close()
  }
  expect(seen.size, 'each ending, with and without a loss').toBe(6)
})
