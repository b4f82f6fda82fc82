import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { read } from './project-files.js'

/** Checks that dividing `.ci/run` into parts leaves nothing out. */

const script = read('.ci/run')
const parts = Array.from(script.matchAll(/^part_(\w+)\(\)/gm), ([, name]) => name)

test('.ci/run runs every part by default', () => {
  expect(script).toContain(`readonly PARTS=(${parts.join(' ')})\n`)
})

test('the workflow has a job for every part', () => {
  expect(read('.github/workflows/ci.yml')).toContain(`part: [${parts.join(', ')}]\n`)
})

test('.ci/run rejects an unknown part before it runs a step', () => {
  const result = spawnSync('bash', [fileURLToPath(new URL('../../.ci/run', import.meta.url)), 'store'], { encoding: 'utf8' })
  expect(result).toMatchObject({ status: 2, stdout: '', stderr: `unknown part "store". The parts are: ${parts.join(' ')}\n` })
})
