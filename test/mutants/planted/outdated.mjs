// @ts-check

import { existsSync, readFileSync } from 'node:fs'
import { FAULTS } from './faults.mjs'

const PROJECT = new URL('../../../', import.meta.url)

/** Returns a message for each fault that can no longer be planted, or whose test CI does not run. */
export function findOutdatedFaults() {
  const exists = (/** @type {string} */ path) => existsSync(new URL(path, PROJECT))
  return Object.values(FAULTS)
    .flat()
    .flatMap(({ name, file, code, foundBy }) => {
      const count = exists(file) ? readFileSync(new URL(file, PROJECT), 'utf8').split(code).length - 1 : 0
      if (count !== 1) return `the code of "${name}" occurs ${count} times in ${file}. Update test/mutants/planted/faults.mjs`
      if (!exists(foundBy.file) || foundBy.file.endsWith('.matrix.test.ts')) return `the test of "${name}" is not in CI: ${foundBy.file}`
      return []
    })
}
