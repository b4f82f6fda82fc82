import { readFileSync } from 'node:fs'
import { inject, test, vi } from 'vitest'
import type { FoundServer } from '../../../scripts/find-redis.mjs'
import { startRedis } from '../../../scripts/redis-server.mjs'
import type { ConformanceCase } from '../../../src/testing/case.js'
import { redisStoreSuite } from '../../conformance/redis-store-suite.js'
import { TestRedis } from '../../support/servers/redis.js'

/**
 * The conformance suite against several mutants at a time, all in this process: a test is a mutant, and notes by which case it was noticed.
 * Each has a server of its own.
 */

type Scripts = Readonly<Record<'batch' | 'markVoter' | 'setnx', string>>

declare module 'vitest' {
  interface TaskMeta {
    noticedBy?: string
  }
}

/** Most cases wait most of the time. Not more of them than in the suite's own test file, which a busy machine manages. */
const CASES_AT_ONCE = 5

/** What stores that are made now run. */
const present = vi.hoisted(() => ({ scripts: { batch: '', markVoter: '', setnx: '' } as Scripts }))
vi.mock('../../../src/store/redis/scripts.generated.js', () => ({
  get batch() {
    return present.scripts.batch
  },
  get markVoter() {
    return present.scripts.markVoter
  },
  get setnx() {
    return present.scripts.setnx
  },
}))

const { original, mutants }: { original: Scripts; mutants: { id: string; scripts: Scripts }[] } = JSON.parse(
  readFileSync(process.env.HALOCKSMITH_MUTANTS as string, 'utf8'),
)

// Each case has a bound of its own.
test.concurrent.for(mutants.map(({ id, scripts }) => [id, scripts] as const))('%s', { timeout: 600_000 }, async ([, scripts], { task }) => {
  const redis = new TestRedis()
  redis.server = await startRedis({ redis: inject('redisProgram') as FoundServer })
  try {
    // Cases that run beside others can't take the memory from them.
    const suite = redisStoreSuite(redis).filter(({ name }) => !name.startsWith('full memory:'))
    task.meta.noticedBy = await firstNotice(suite, scripts)
  } finally {
    await redis.server.kill()
  }
})

/** The name of the first case that notices; those that are under way then end without their server. */
function firstNotice(suite: readonly ConformanceCase[], scripts: Scripts): Promise<string | undefined> {
  return new Promise((resolve) => {
    let done = false
    const end = (name?: string) => {
      done = true
      resolve(name)
    }
    const cases = suite.values()
    const work = async () => {
      for (const one of cases) {
        if (done) return
        if (await notices(one, scripts, () => done)) end(one.name)
      }
    }
    void Promise.all(Array.from({ length: CASES_AT_ONCE }, work)).then(() => end())
  })
}

/** What fails may have been the machine's doing: it counts if the case goes on failing, and passes in between with the scripts as they are. */
async function notices(one: ConformanceCase, scripts: Scripts, isDone: () => boolean): Promise<boolean> {
  for (const [tried, passes] of [
    [scripts, false],
    [original, true],
    [scripts, false],
    [original, true],
    [scripts, false],
  ] as const) {
    if (isDone() || (await passesWith(one, tried)) !== passes) return false
  }
  return true
}

/** A case makes its stores as soon as it begins, before another's turn. */
function passesWith(one: ConformanceCase, scripts: Scripts): Promise<boolean> {
  present.scripts = scripts
  return one.run().then(
    () => true,
    () => false,
  )
}
