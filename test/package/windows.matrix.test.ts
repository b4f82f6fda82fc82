// Needs Wine.

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { expect, inject, test } from 'vitest'
import { fileSuite } from '../support/file/file-suite.js'
import { createProject } from './project.js'
import { useWine } from './wine.js'

const createDirectory = useWine()

test('the SQLite store passes the conformance suite on Node.js for Windows, under Wine', async () => {
  // The package does not export the store's class, so this bundles the sources.
  const bundle = await build({
    input: fileURLToPath(new URL('windows/conformance.ts', import.meta.url)),
    platform: 'node',
    external: ['vitest'],
    treeshake: { moduleSideEffects: false },
    output: { format: 'cjs', codeSplitting: false },
    write: false,
  })
  const dir = createDirectory()
  dir.write('conformance.cjs', bundle.output[0].code)
  const { code, output } = await dir.start('node', 'conformance.cjs').exited
  expect(output.trimEnd().split('\n')).toEqual(fileSuite('local').map(({ name }) => JSON.stringify([name, 'passed'])))
  expect(code).toBe(0)
})

test('lock files exclude processes and recover from crashes under Wine', async () => {
  const input = join(await createProject(inject('app'), ['proper-lockfile']), 'lockfile.mjs')
  const bundle = await build({ input, platform: 'node', output: { format: 'cjs', codeSplitting: false }, write: false })
  const dir = createDirectory()
  dir.write('lockfile.cjs', bundle.output[0].code)
  expect(await dir.start('node', 'lockfile.cjs').exited).toEqual({ code: 0, output: 'done\n' })
})
