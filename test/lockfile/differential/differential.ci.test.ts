import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createTempDir } from '../../support/file/temp-dir.js'
import { CURRENT, compare } from './compare.js'

/** Code that runs before `lockSync()`. One replaces any lock directory that has no claim, and the other takes any claim for a holder. */
const FAULTS = {
  needsClaim: "if (fs.existsSync(file + '.lock') && !fs.existsSync(file + '.lock.owner')) fs.rmdirSync(file + '.lock')",
  trustsClaim: "if (fs.existsSync(file + '.lock.owner')) throw Object.assign(new Error('held'), { code: 'ELOCKED' })",
}

/** Returns the path of a module that adds a fault to the current version. */
function plant(fault: keyof typeof FAULTS): string {
  const module = join(createTempDir('fault'), 'index.cjs')
  const code = `const fs = require('node:fs'), library = require(${JSON.stringify(CURRENT)})
    exports.checkSync = library.checkSync
    exports.lockSync = (file, options) => {
      ${FAULTS[fault]}
      return library.lockSync(file, options)
    }`
  writeFileSync(module, code)
  return module
}

// Only Linux shows that a thread has ended.
describe.runIf(process.platform === 'linux')('the comparison with proper-lockfile', () => {
  test('finds no violation in fixed seeds', async () => {
    expect((await compare(1, 60)).join('\n\n')).toBe('')
  })

  // After a change to the events, run `compare()` with these faults to find new seeds.
  test.each<[string, keyof typeof FAULTS, number, RegExp]>([
    ['two holders after a claim was deleted', 'needsClaim', 42, /: 2 holders.*delete a\/data.lock.owner\n/s],
    ['a refused lock after a claim was copied', 'trustsClaim', 26, /: ELOCKED without a holder.*copy b\/data.lock.owner to a/s],
    ['a refused lock after a claim was renamed', 'trustsClaim', 18, /: ELOCKED without a holder.*rename a\/data.lock.owner to b/s],
    ['a refused lock after a failed removal', 'trustsClaim', 28, /: ELOCKED without a holder.*rmdir data.lock.owner INJECTED/s],
  ])('finds in a faulty version %s', async (_, fault, seed, report) => {
    expect(await compare(seed, 1, plant(fault))).toEqual([expect.stringMatching(report)])
  })
})
