import { expect, test } from 'vitest'
import { FAULTS } from '../mutants/planted/faults.mjs'
import { findOutdatedFaults } from '../mutants/planted/outdated.mjs'
import { INVARIANTS } from '../simulation/invariants/index.js'
import { projectFiles, read } from './project-files.js'

/** Checks that test/promises.md, the tests and the planted faults agree. */

const page = read('test/promises.md')
const rows = Array.from(page.matchAll(/^\|[^|\n]*\| (?!Promise \|)(.+?) \| (.+) \|$/gm), ([, promise, checks = '']) => ({
  promise,
  checks,
}))
const findInChecks = (pattern: RegExp) => rows.flatMap(({ checks }) => Array.from(checks.matchAll(pattern), ([, text = '']) => text))

test('CI runs each file that checks a promise', () => {
  const inCi = projectFiles().filter((path) => path.endsWith('.test.ts') && !path.endsWith('.matrix.test.ts'))
  const paths = findInChecks(/`(.+?)`/g).map((path) => `test/${path}`)
  expect(paths).not.toEqual([])
  expect(paths.filter((path) => !inCi.includes(path))).toEqual([])
})

test('the simulation has each invariant that checks a promise', () => {
  const names = findInChecks(/"(.+?)"/g)
  expect(names).not.toEqual([])
  expect(names.filter((name) => !(name in INVARIANTS))).toEqual([])
})

test('each promise has a planted fault', () => {
  expect(Object.keys(FAULTS).filter((promise) => FAULTS[promise]?.length)).toEqual(rows.map(({ promise }) => promise))
})

test('each planted fault still applies, and names a test of CI', () => {
  const outdated = findOutdatedFaults()
  expect(outdated, outdated.join('\n')).toEqual([])
})
