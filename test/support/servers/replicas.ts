import { afterAll, beforeAll, beforeEach, inject } from 'vitest'
import { type ReplicaSet, type ReplicaSetOptions, startReplicaSet } from './redis-replicas.mjs'

interface UseOptions extends Omit<ReplicaSetOptions, 'redis'> {
  /** The tests use separate prefixes and inject no faults, so the set is not repaired or flushed between them. */
  readonly shared?: boolean
}

/**
 * Starts a primary with replicas and optional sentinels before the first test of a file or suite, and stops them after the last. Before
 * each test the set is repaired and flushed; any node may be the primary then. The tests are skipped if Redis is not installed.
 *
 * Call it at the top of the file, or in a `describe`. The result's `set` can be used from `beforeEach` on.
 */
export function useReplicaSet({ shared = false, ...options }: UseOptions = {}): { readonly set: ReplicaSet } {
  const program = inject('redisProgram')
  const fixture: { set: ReplicaSet } = { set: undefined as never }
  if (program.path === null) {
    beforeEach(({ skip }) => skip(program.reason))
    return fixture
  }
  beforeAll(async () => {
    // With a short timeout, a primary that stalls on a busy machine would be failed over.
    fixture.set = await startReplicaSet({ ...(shared && { downAfterMs: 60_000 }), ...options, redis: program })
  })
  if (!shared) beforeEach(() => fixture.set.heal())
  afterAll(() => fixture.set?.stop())
  return fixture
}
