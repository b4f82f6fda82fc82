// Needs ESLint and typescript-eslint.

import { cp, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, expect, inject, test } from 'vitest'
import { read } from '../tidy/project-files.js'
import { npm, runNode } from './run.js'

// Lints the introductory examples in a TypeScript project with typescript-eslint's strictest rules. The project pins its own TypeScript,
// because typescript-eslint does not support the version that builds this package.

let project = ''

beforeAll(async () => {
  project = await mkdtemp(join(tmpdir(), 'halocksmith-lint-'))
  await cp(fileURLToPath(new URL('lint', import.meta.url)), project, { recursive: true })
  await npm(project, 'ci', '--ignore-scripts')
  await symlink(join(inject('app'), 'node_modules/halocksmith'), join(project, 'node_modules/halocksmith'), 'junction')
}, 300_000)

afterAll(() => rm(project, { recursive: true, force: true }))

/** Rejects with the linter's output if there is any warning or error. */
const lint = (files: string): Promise<string> => runNode(project, 'node_modules/eslint/bin/eslint.js', '--max-warnings=0', files)

/** Makes a v2 example compile as an ES module. */
const V2_PREAMBLE = `import halocksmith from 'halocksmith'
declare function doSomething(): void
`

test('the examples have no warnings', async () => {
  const examples = [...(read('README.md') + read('docs/stores.md')).matchAll(/^```js run\n([\s\S]*?)^```/gm)].map(([, code = '']) => code)
  expect(examples.length).toBeGreaterThan(1)
  for (const [i, code] of examples.entries()) {
    const isModule = code.startsWith('import ')
    await writeFile(
      join(project, `example${i + 1}.ts`),
      isModule ? code : V2_PREAMBLE + code.replace("require('halocksmith')", 'halocksmith'),
    )
  }
  await lint('example*.ts')
})

test('a floating promise is reported', async () => {
  await writeFile(join(project, 'floating.ts'), "import { createLocksmith } from 'halocksmith'\ncreateLocksmith().close()\n")
  await expect(lint('floating.ts')).rejects.toThrow('no-floating-promises')
})
