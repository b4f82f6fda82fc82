// Needs a second version of TypeScript.

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inject, test } from 'vitest'
import { downloadEnv, runWithEnv } from './run.js'

// The oldest supported compiler, and the one that emitted the types. `npm run check` runs the latter on the working tree.
test.each(['5.2.2', 'installed'])('programs compile with TypeScript %s', async (version) => {
  const script = fileURLToPath(new URL('../../scripts/check-types.mjs', import.meta.url))
  const args = [script, '--package', join(inject('app'), 'node_modules/halocksmith'), version]
  await runWithEnv(downloadEnv(), inject('app'), process.execPath, ...args)
})
