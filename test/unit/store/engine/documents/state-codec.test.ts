import fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeState, encodeState } from '../../../../../src/store/engine/documents/state-codec.js'
import { createSharedState, type SharedState } from '../../../../../src/store/engine/rules/lock-state.js'
import { LockStateMachine, type RulesContext } from '../../../../../src/store/engine/rules/lock-state-machine.js'
import type { ClaimRequest } from '../../../../../src/store/store.js'

/** Lock state is plain data: a JSON round trip between any two operations does not change behavior. */

type Operation = (machine: LockStateMachine, nowMs: number) => unknown

const id = fc.constantFrom('a.1', 'a.2', 'b.1', 'c.1')
const claim = fc.record({
  id,
  lockMode: fc.constantFrom(
    { mode: 'exclusive', permits: 1, limit: 0 } as const,
    { mode: 'counted', permits: 1, limit: 0 } as const,
    { mode: 'counted', permits: 2, limit: 3 } as const,
  ),
  ttlMs: fc.constantFrom(50, 1_000),
  keepForMs: fc.constantFrom(undefined, 400, Number.POSITIVE_INFINITY),
  priority: fc.constantFrom(0, 0, 5),
  queue: fc.boolean(),
  acceptCachedResult: fc.boolean(),
  steal: fc.constantFrom(false, false, false, true),
})
const withId = (operate: (id: string) => Operation) => id.map(operate)
const operation: fc.Arbitrary<Operation> = fc.oneof(
  {
    weight: 4,
    arbitrary: claim.map((request) => (machine: LockStateMachine, nowMs: number) => machine.acquire(toRequest(request), nowMs)),
  },
  withId((claimId) => (machine, nowMs) => machine.renew(claimId, 500, nowMs)),
  withId((claimId) => (machine, nowMs) => machine.renew(claimId, 500, nowMs, { fencingToken: nowMs * 1_000 + 5, info: 'heir' })),
  withId((claimId) => (machine, nowMs) => machine.renew(claimId, 500, nowMs, undefined, { session: undefined })),
  withId(
    (claimId) => (machine, nowMs) => machine.renew(claimId, 500, nowMs, undefined, { session: 'b', keepForMs: Number.POSITIVE_INFINITY }),
  ),
  withId((claimId) => (machine, nowMs) => machine.reapSessions(new Set([claimId.slice(0, 1)]), nowMs)),
  withId((claimId) => (machine, nowMs) => machine.release(claimId, {}, nowMs)),
  withId((claimId) => (machine, nowMs) => machine.release(claimId, { keepMs: 80 }, nowMs)),
  withId((claimId) => (machine, nowMs) => machine.release(claimId, { withdraw: true }, nowMs)),
  withId((claimId) => (machine, nowMs) => machine.release(claimId, { outcome: { text: 'done', keepMs: 60 } }, nowMs)),
  withId((claimId) => (machine, nowMs) => machine.downgrade(claimId, 0, nowMs)),
  fc.constant<Operation>((machine, nowMs) => machine.forget(nowMs)),
  fc.constant<Operation>((machine, nowMs) => machine.forceRelease(nowMs)),
  fc.constant<Operation>((machine, nowMs) => machine.isEvictable(nowMs)),
)

function toRequest({
  lockMode: shape,
  acceptCachedResult: orOutcome,
  ...rest
}: typeof claim extends fc.Arbitrary<infer T> ? T : never): ClaimRequest {
  return { name: 'n', ...rest, ...shape, acceptCachedResult: orOutcome && shape.mode === 'exclusive', ticket: 0, info: rest.id }
}

/** Runs the steps on one name and returns every result, notification and snapshot. */
function runSteps(steps: readonly (readonly [Operation, number])[], persist: (state: SharedState) => SharedState): unknown[] {
  const events: unknown[] = []
  const context: RulesContext = {
    claimWindowMs: 100,
    waiterTtlMs: 200,
    toEpochUs: (nowMs) => nowMs * 1_000,
    getSession: (claimId) => claimId.slice(0, 1),
    isListening: (claimId) => !claimId.startsWith('c'),
    detectsExit: (session) => session !== 'c',
    notifyGranted: (claimId, grant) => events.push(['granted', claimId, grant]),
    notifyChanged: (claimId) => events.push(['changed', claimId]),
    notifyOthersWait: (claimId) => events.push(['others wait', claimId]),
  }
  let state = createSharedState()
  let nowMs = 1_000_000
  for (const [operate, delayMs] of steps) {
    nowMs += delayMs
    state = persist(state)
    events.push(operate(new LockStateMachine('n', state, context), nowMs))
    events.push(new LockStateMachine('n', persist(structuredClone(state)), context).inspect(nowMs))
  }
  return events
}

test('behaves identically when the state is serialized between operations', () => {
  const steps = fc.array(fc.tuple(operation, fc.constantFrom(0, 1, 30, 120)), { maxLength: 25 })
  fc.assert(
    fc.property(steps, (sequence) => {
      const serialized = runSteps(sequence, (state) => decodeState(encodeState(state, 0), 0))
      expect(serialized).toEqual(runSteps(sequence, (state) => state))
    }),
    { seed: 7, numRuns: 500 },
  )
})
