import { describe, expect, test } from 'vitest'
import { loadRuns, type Run, validateRuns } from '../../model/check.mjs'
import { listFiles, read } from './project-files.js'

/** Checks that the protocol models stay in sync with the code. `npm run check:model` runs Spin itself. */

const LUA = 'src/store/redis/lua/'
const page = read('model/README.md')
const steps = listFiles('model', '.pml').map(read).join('\n')
const getCodeSpans = (text = ''): string[] => Array.from(text.matchAll(/`([^`]+)`/g), ([, code = '']) => code)

/** Returns the cells of the table whose first column has this heading. */
function getRows(text: string, heading: string): string[][] {
  const [, table = ''] = text.split(`\n| ${heading} |`)
  const lines = table.split('\n').slice(2)
  const end = lines.findIndex((line) => !line.startsWith('|'))
  return lines.slice(0, end === -1 ? undefined : end).map((line) => line.split('|').slice(1, -1))
}

/** Returns the errors in the table that maps scripts to model steps. `scripts` maps paths to sources. */
function findGaps(text: string, scripts: Record<string, string>): string[] {
  const problems: string[] = []
  const mapped = new Set<string>()
  for (const [scriptCell, , step] of getRows(text, 'scripts')) {
    const [file = '', ...functions] = getCodeSpans(scriptCell)
    for (const name of functions) mapped.add(`${file} ${name}`)
    mapped.add(file)
    if (scripts[file] === undefined) problems.push(`there is no ${file}`)
    else problems.push(...functions.filter((name) => !scripts[file]?.includes(`function ${name}(`)).map((name) => `${file} has no ${name}`))
    const words = getCodeSpans(step).flatMap((code) => code.match(/^\w+(?!\.pml)\b/) ?? [])
    problems.push(...words.filter((word) => !new RegExp(`\\b${word}\\b`).test(steps)).map((word) => `the model has no ${word}`))
  }
  for (const file of Object.keys(scripts)) {
    const operation = /^ops\/(.*)\.lua$/.exec(file)?.[1]?.replaceAll('-', '_')
    if (!mapped.has(operation === undefined ? file : `${file} ${operation}`)) problems.push(`${file} is not in the table`)
  }
  return problems
}

const scripts = Object.fromEntries(
  listFiles(LUA, '.lua')
    .map((path) => [path.slice(LUA.length), read(path)] as const)
    // This model does not cover halocksmith 2 locks or voter records.
    .filter(([file]) => /^(?:ops|fast-path|includes)\//.test(file)),
)

test('the table maps every script to a model step, and has no stale entries', () => {
  expect(Object.keys(scripts)).toContain('ops/acquire.lua')
  expect(findGaps(page, scripts)).toEqual([])
})

describe('the check detects', () => {
  test.each([
    ['a removed function', { 'ops/renew.lua': '' }, ['ops/renew.lua has no renew']],
    ['an operation without a step', { 'ops/lend.lua': 'local function lend() end' }, ['ops/lend.lua is not in the table']],
    ['a new include', { 'includes/luck.lua': '' }, ['includes/luck.lua is not in the table']],
  ])('%s', (_title, changed, expected) => {
    expect(findGaps(page, { ...scripts, ...changed })).toEqual(expected)
  })

  test('a removed step', () => {
    expect(findGaps(page.replace('| `acquire` |', '| `aquire` |'), scripts)).toEqual(['the model has no aquire'])
  })
})

describe('model runs', () => {
  test('have unique names, and every mutation has a passing baseline', async () => {
    expect(validateRuns(await loadRuns())).toEqual([])
  })

  test('match the table on their page', async () => {
    const runs = await loadRuns()
    const pages = listFiles('model', '.md').map(read)
    for (const model of new Set(runs.map((run) => run.model))) {
      const table = pages.flatMap((text) => text.split(`<!-- runs of ${model} -->`)[1]?.split('<!-- end of runs -->')[0] ?? [])
      expect(table, `one page with a table of ${model}`).toHaveLength(1)
      const names = getRows(`${table[0]}`, 'run').map(([name]) => name?.trim())
      expect(names, 'run `node model/check.mjs --write`').toEqual(runs.filter((run) => run.model === model).map(({ name }) => name))
    }
  })

  test('are rejected if a mutation has no baseline or a name is duplicated', () => {
    const holds: Run = { model: 'a.pml', name: 'a', defines: { A: 1 }, check: 'safety', expect: 'holds' }
    const mutation: Run = { ...holds, name: 'b', defines: { A: 1, B: 1 }, expect: 'violated', violates: /b/ }
    expect(validateRuns([holds, mutation])).toEqual([])
    expect(validateRuns([{ ...holds, defines: { A: 2 } }, mutation])).toEqual(['b: no run without its mutation holds'])
    expect(validateRuns([holds, { ...holds }])).toEqual(['a: another run has the same name', 'a: another run has the same name'])
  })
})
