import { readFileSync } from 'node:fs'
import { inject, test, vi } from 'vitest'
import type { FoundServer } from '../../../scripts/servers/find-redis.mjs'
import { startRedis } from '../../../scripts/servers/redis-server.mjs'
import type { ConformanceCase } from '../../../src/testing/conformance/case.js'
import { redisStoreSuite } from '../../stores/redis/conformance/redis-store-suite.js'
import { TestRedis } from '../../support/servers/redis.js'

/**
 * Runs the conformance suite against several mutants concurrently in this process. Each test is one mutant, has its own server, and records
 * the case that killed the mutant.
 */

type Scripts = Readonly<Record<'batch' | 'markVoter', string>>

declare module 'vitest' {
  interface TaskMeta {
    killedBy?: string
  }
}

/** Cases mostly wait. This matches the concurrency of the suite's own test file, which a busy machine can sustain. */
const CONCURRENCY = 5

/** The scripts that newly created stores use. */
const current = vi.hoisted(() => ({ scripts: { batch: '', markVoter: '' } as Scripts }))
vi.mock('../../../src/store/redis/scripts.generated.js', () => ({
  get batch() {
    return current.scripts.batch
  },
  get markVoter() {
    return current.scripts.markVoter
  },
}))

const { original, mutants }: { original: Scripts; mutants: { id: string; scripts: Scripts }[] } = JSON.parse(
  readFileSync(process.env.HALOCKSMITH_MUTANTS as string, 'utf8'),
)

// Each case has its own timeout.
test.concurrent.for(mutants.map(({ id, scripts }) => [id, scripts] as const))('%s', { timeout: 600_000 }, async ([, scripts], { task }) => {
  const redis = new TestRedis()
  redis.server = await startRedis({ redis: inject('redisProgram') as FoundServer })
  try {
    // The out-of-memory cases would break other cases that run concurrently on the same server.
    const suite = redisStoreSuite(redis).filter(({ name }) => !name.startsWith('full memory:'))
    task.meta.killedBy = await findKillingCase(suite, scripts)
  } finally {
    await redis.server.kill()
  }
})

/** Returns the name of the first case that kills the mutant. Cases still running at that point lose their server. */
function findKillingCase(suite: readonly ConformanceCase[], scripts: Scripts): Promise<string | undefined> {
  return new Promise((resolve) => {
    let done = false
    const end = (name?: string) => {
      done = true
      resolve(name)
    }
    const cases = suite.values()
    const runWorker = async () => {
      for (const testCase of cases) {
        if (done) return
        if (await killsMutant(testCase, scripts, () => done)) end(testCase.name)
      }
    }
    void Promise.all(Array.from({ length: CONCURRENCY }, runWorker)).then(() => end())
  })
}

/** To rule out flaky failures, the case must fail repeatedly with the mutant and pass in between with the original scripts. */
async function killsMutant(testCase: ConformanceCase, scripts: Scripts, isDone: () => boolean): Promise<boolean> {
  for (const [variant, shouldPass] of [
    [scripts, false],
    [original, true],
    [scripts, false],
    [original, true],
    [scripts, false],
  ] as const) {
    if (isDone() || (await passesWith(testCase, variant)) !== shouldPass) return false
  }
  return true
}

/** A case creates its stores as soon as it starts, before another case can switch the scripts. */
function passesWith(testCase: ConformanceCase, scripts: Scripts): Promise<boolean> {
  current.scripts = scripts
  return testCase.run().then(
    () => true,
    () => false,
  )
}
