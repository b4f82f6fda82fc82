// Needs a build of better-sqlite3.

import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inject, test } from 'vitest'
import { getRuntimeCommand } from './command.js'
import { createProject } from './project.js'
import { Remote } from './remote.js'

// Each driver has its own way to report SQLite's result codes.

test.concurrent.for([
  ['Node.js 20', ['@photostructure/sqlite']],
  ['Node.js 20', ['better-sqlite3']],
  ['Node.js 22', []],
  ['Bun', []],
  ['Deno', []],
] as const)('%s %j recognizes a corrupt database', async ([runtime, packages], { expect, onTestFinished }) => {
  const dir = mkdtempSync(`${inject('app')}-locks-`)
  writeFileSync(join(dir, 'locks.db'), 'text '.repeat(1_000))
  const project = packages.length === 0 ? inject('app') : await createProject(inject('app'), packages)
  const remote = new Remote(project, getRuntimeCommand(runtime, true), { url: `file:${dir}` })
  onTestFinished(() => remote.kill())
  await expect(remote.call('acquire', 'k')).rejects.toThrow(/LOCK_UNAVAILABLE.*locks\.db is corrupt/)
})
