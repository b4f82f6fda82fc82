import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { type ReleasedVersion, SINCE_3_1, unpackRelease } from '../../support/released.js'
import { compare } from './compare.js'

// Only Linux shows that a thread has ended.
describe.runIf(process.platform === 'linux')('the comparison with proper-lockfile', () => {
  test('finds no violation in fixed seeds', async () => {
    expect((await compare(1, 60)).join('\n\n')).toBe('')
  })

  // After a change to the events, run `compare()` on this version to find new seeds.
  test.each([
    ['two holders after a claim was deleted', 42, /: 2 holders.*delete a\/data.lock.owner\n/s],
    ['a refused lock after a claim was copied', 26, /: ELOCKED without a holder.*copy b\/data.lock.owner to a/s],
    ['a refused lock after a claim was renamed', 78, /: ELOCKED without a holder.*rename b\/data.lock.owner to a/s],
    ['a refused lock after a failed unlink', 27, /: ELOCKED without a holder.*unlink \S+ INJECTED/s],
  ])('finds in version 3.1.0 %s', async (_, seed, report) => {
    const module = join(unpackRelease(SINCE_3_1[0] as ReleasedVersion), '../lockfile/index.js')
    expect(await compare(seed, 1, module)).toEqual([expect.stringMatching(report)])
  })
})
