import { describe, expect, test } from 'vitest'
import { allRuns, flawsOf, type Run } from '../../model/check.mjs'
import { filesIn, read } from './tree.js'

/** The models of the protocol are only as good as what ties them to the code. Spin itself is run by `npm run check:model`. */

const LUA = 'src/store/redis/lua/'
const page = read('model/README.md')
const steps = filesIn('model', '.pml').map(read).join('\n')
const codeIn = (text = ''): string[] => Array.from(text.matchAll(/`([^`]+)`/g), ([, code = '']) => code)

/** The rows of the table that begins with this heading, as cells. */
function rowsOf(text: string, heading: string): string[][] {
  const [, table = ''] = text.split(`\n| ${heading} |`)
  const lines = table.split('\n').slice(2)
  const end = lines.findIndex((line) => !line.startsWith('|'))
  return lines.slice(0, end === -1 ? undefined : end).map((line) => line.split('|').slice(1, -1))
}

/** What is wrong with the table that maps the scripts to steps, given the scripts by their paths. */
function gaps(text: string, scripts: Record<string, string>): string[] {
  const found: string[] = []
  const mapped = new Set<string>()
  for (const [scripted, , step] of rowsOf(text, 'scripts')) {
    const [file = '', ...functions] = codeIn(scripted)
    for (const name of functions) mapped.add(`${file} ${name}`)
    mapped.add(file)
    if (scripts[file] === undefined) found.push(`there is no ${file}`)
    else found.push(...functions.filter((name) => !scripts[file]?.includes(`function ${name}(`)).map((name) => `${file} has no ${name}`))
    const words = codeIn(step).flatMap((code) => code.match(/^\w+(?!\.pml)\b/) ?? [])
    found.push(...words.filter((word) => !new RegExp(`\\b${word}\\b`).test(steps)).map((word) => `the model has no ${word}`))
  }
  for (const file of Object.keys(scripts)) {
    const operation = /^ops\/(.*)\.lua$/.exec(file)?.[1]?.replaceAll('-', '_')
    if (!mapped.has(operation === undefined ? file : `${file} ${operation}`)) found.push(`${file} is not in the table`)
  }
  return found
}

const scripts = Object.fromEntries(
  filesIn(LUA, '.lua')
    .map((path) => [path.slice(LUA.length), read(path)] as const)
    // Locks of halocksmith 2 and the memory of voters are no part of this model.
    .filter(([file]) => /^(?:ops|fast-path|includes)\//.test(file)),
)

test('each part of the scripts has its step in the model, and none that is named is gone', () => {
  expect(Object.keys(scripts)).toContain('ops/acquire.lua')
  expect(gaps(page, scripts)).toEqual([])
})

describe('that notices', () => {
  test.each([
    ['a function that is gone', { 'ops/renew.lua': '' }, ['ops/renew.lua has no renew']],
    ['an operation without a step', { 'ops/lend.lua': 'local function lend() end' }, ['ops/lend.lua is not in the table']],
    ['a new include', { 'includes/luck.lua': '' }, ['includes/luck.lua is not in the table']],
  ])('%s', (_what, changed, expected) => {
    expect(gaps(page, { ...scripts, ...changed })).toEqual(expected)
  })

  test('a step that is gone', () => {
    expect(gaps(page.replace('| `acquire` |', '| `aquire` |'), scripts)).toEqual(['the model has no aquire'])
  })
})

describe('the runs', () => {
  test('have names of their own, and a run that holds beside each mutation', async () => {
    expect(flawsOf(await allRuns())).toEqual([])
  })

  test('are those in the table of their page', async () => {
    const runs = await allRuns()
    const pages = filesIn('model', '.md').map(read)
    for (const model of new Set(runs.map((run) => run.model))) {
      const table = pages.flatMap((text) => text.split(`<!-- runs of ${model} -->`)[1]?.split('<!-- end of runs -->')[0] ?? [])
      expect(table, `one page with a table of ${model}`).toHaveLength(1)
      const names = rowsOf(`${table[0]}`, 'run').map(([name]) => name?.trim())
      expect(names, 'run `node model/check.mjs --write`').toEqual(runs.filter((run) => run.model === model).map(({ name }) => name))
    }
  })

  test('with a mutation that no run without it stands beside are refused', () => {
    const holds: Run = { model: 'a.pml', name: 'a', defines: { A: 1 }, check: 'safety', expect: 'holds' }
    const mutation: Run = { ...holds, name: 'b', defines: { A: 1, B: 1 }, expect: 'violated', violates: /b/ }
    expect(flawsOf([holds, mutation])).toEqual([])
    expect(flawsOf([{ ...holds, defines: { A: 2 } }, mutation])).toEqual(['b: no run without its mutation holds'])
    expect(flawsOf([holds, { ...holds }])).toEqual(['a: another run has the same name', 'a: another run has the same name'])
  })
})
