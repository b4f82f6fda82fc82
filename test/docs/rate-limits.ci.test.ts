// Runs the main example of docs/rate-limits.md in real processes, against the page's own provider.

import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideBlock, getGuideExample, replaceInExample } from '../support/guides.js'
import { type Program, usePrograms } from '../support/processes/programs.js'
import { until } from '../support/util/until.js'
import { writeExampleProject } from './example-project.js'

const root = fileURLToPath(new URL('../..', import.meta.url))
const startProgram = usePrograms()
const HEADING = 'Calling a model'

const startNode = (code: string, env = {}): Program =>
  startProgram(process.execPath, ['--input-type=module', '-e', code], { cwd: root, env })

/** Starts the provider on a free port, which is the first line of its output. Returns a function that starts `ask.mjs`. */
async function startProvider(replacements: Record<string, string> = {}) {
  const listen = { "8080, '127.0.0.1'": "0, '127.0.0.1', function () { console.log(this.address().port) }" }
  const provider = startNode(
    replaceInExample(getGuideBlock('rate-limits', HEADING, 'js', 1), { ...listen, ...replacements }, 'provider.mjs'),
  )
  const env = { MODEL_URL: `http://127.0.0.1:${await until(() => provider.lines[0], { timeoutMs: 30_000 })}` }
  const url = `file:${createTempDir()}`
  return {
    url,
    modelUrl: env.MODEL_URL,
    ask: (changes: Record<string, string> = {}) =>
      startNode(getGuideExample('rate-limits', HEADING, { "'file:.locks'": JSON.stringify(url), ...changes }), env),
    getArrivalsMs: () => provider.lines.slice(1).map((line) => Date.parse(line.split(' ', 1)[0] as string)),
  }
}

test('three processes share the limit, and all get their answers', async () => {
  const { modelUrl, getArrivalsMs } = await startProvider({ "'3'": "'0.2'" })
  const cwd = createTempDir()
  // The provider's window is 3 seconds. The margin is large, because the first fetch() of a process is slow on a busy machine.
  writeExampleProject(cwd, { 'ask.mjs': getGuideExample('rate-limits', HEADING, { '61_000': '6_000' }) })
  const commands = replaceInExample(getGuideBlock('rate-limits', HEADING, 'sh'), { 'http://127.0.0.1:8080': modelUrl }, 'the commands')
  const { exited, lines } = startProgram('sh', ['-c', commands], { cwd, isGroup: true })
  expect(await exited).toEqual({ code: 0, stderr: '' })
  expect(lines).toEqual(Array(36).fill('A summary'))
  await until(() => getArrivalsMs().length === 37)
  const arrivalsMs = getArrivalsMs()
  for (const [index, atMs] of arrivalsMs.slice(30).entries()) expect(atMs - (arrivalsMs[index] as number)).toBeGreaterThan(3_000)
})

test('the command line shows the limiter as on the page, and a reset starts the waiting calls', async () => {
  const { ask, url } = await startProvider({ "'3'": "'0.2'" })
  const programs = [1, 2, 3].map(() => ask({ '61_000': '290_000' }))
  async function runCli(...args: string[]): Promise<string[]> {
    const { exited, lines } = startProgram(process.execPath, ['dist/cli/main.js', ...args, '--url', url], { cwd: root })
    expect(await exited).toMatchObject({ code: 0 })
    return lines
  }
  const [, summary = '', header = ''] = getGuideBlock('rate-limits', 'Reading and resetting the quota', 'console').split('\n')
  // The tokens depend on which call was refused.
  const pattern = RegExp(`^${summary.replace('7,810', '[\\d,]+').replace('45s', '.+')}$`)
  const show = () => runCli('show', 'model').then((lines) => pattern.test(`${lines[0]}`) && lines)
  const lines = (await until(show, { description: summary, timeoutMs: 30_000 })) as string[]
  expect(lines[1]?.split(/ +/)).toEqual(header.split(/ +/))
  await runCli('reset', 'model', '--yes')
  for (const { exited } of programs) expect(await exited).toEqual({ code: 0, stderr: '' })
})

test('a status other than 429 is an error, and so is the fifth 429', async () => {
  const oneCall = { 'length: 12': 'length: 1' }
  const failing = await startProvider({ 'count === 10': 'true', 429: '500' })
  expect(await failing.ask(oneCall).exited).toEqual({ code: 1, stderr: expect.stringContaining('The model responded with status 500') })
  const refusing = await startProvider({ 'count === 10': 'true', "'3'": "'0.05'" })
  expect(await refusing.ask(oneCall).exited).toEqual({ code: 1, stderr: expect.stringContaining('The model refused five attempts') })
  await until(() => refusing.getArrivalsMs().length === 5)
})

test('the attempt after a 429 waits for Retry-After', async () => {
  const { ask, getArrivalsMs } = await startProvider({ 'count === 10': 'count === 1', "'3'": "'1'" })
  expect(await ask({ 'length: 12': 'length: 1' }).exited).toEqual({ code: 0, stderr: '' })
  await until(() => getArrivalsMs().length === 2)
  const [refusedMs, repeatedMs] = getArrivalsMs() as [number, number]
  expect(repeatedMs - refusedMs).toBeGreaterThanOrEqual(1_000)
})
