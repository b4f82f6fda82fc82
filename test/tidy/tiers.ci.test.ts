import { expect, test } from 'vitest'
import { MOCKS_MODULES } from '../support/tiers.mjs'
import { projectFiles, read } from './project-files.js'

/** Checks that the suffix of each test file is its tier, as CONTRIBUTING.md describes. */

const files = projectFiles().filter((path) => /^test\/.*\.test\.ts$/.test(path))
const getSuffix = (path: string) => /\.(\w+)\.test\.ts$/.exec(path)?.[1] ?? 'none'
const withSuffix = (suffix: string) => files.filter((path) => getSuffix(path) === suffix)

test('each file has a known suffix', () => {
  expect(new Set(files.map(getSuffix))).toEqual(new Set(['none', 'ci', 'timing', 'matrix']))
})

test('npm test can run each file without a suffix', () => {
  expect(withSuffix('none').filter((path) => /^test\/(tidy|package|mutants)\//.test(path) || MOCKS_MODULES.test(read(path)))).toEqual([])
})

test('each file of the matrix begins with the test of CI that it repeats, or with the installation that it needs', () => {
  const hasReason = (path: string) => {
    const [reason, repeated] = /^\/\/ (?:Repeats (\S+) with|Needs) \S/.exec(read(path)) ?? []
    return repeated === undefined ? reason !== undefined : files.includes(repeated) && getSuffix(repeated) !== 'matrix'
  }
  expect(withSuffix('matrix').filter((path) => !hasReason(path))).toEqual([])
})
