// Runs the GPU example of docs/semaphores.md as it is printed.

import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createLocksmith } from '../../src/index.js'
import { runNode } from '../package/run.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideExample } from '../support/guides.js'
import { writeExampleProject } from './example-project.js'

test.for([
  ['all GPUs are free', []],
  ['another process holds two GPUs without permits', [0, 2]],
] as const)('each job has a GPU to itself if %s', async ([, taken]) => {
  const dir = createTempDir()
  writeExampleProject(dir, { 'main.mjs': getGuideExample('semaphores', 'Assigning a GPU') })
  const other = createLocksmith({ url: `file:${join(dir, '.locks')}` })
  onTestFinished(() => other.close())
  for (const gpu of taken) await other.acquire(`gpu:${gpu}`)

  const events = [...(await runNode(dir, 'main.mjs')).matchAll(/^(begin|end) ([0-3])$/gm)]
  expect(events).toHaveLength(20)
  const busy = new Set<number>(taken)
  for (const [, event, number] of events) {
    const gpu = Number(number)
    expect(busy.has(gpu)).toBe(event === 'end')
    if (event === 'begin') busy.add(gpu)
    else busy.delete(gpu)
  }
})
