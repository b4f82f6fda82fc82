// Installs the packed package in a temporary project, and runs suite.mjs there. It needs only Node.js and npm.

import { execFileSync, spawnSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const OPTIONS = { stdio: 'inherit', timeout: 600_000 }

// On Windows, the npm command is a batch file, which would need a shell.
const npmPath = process.env.npm_execpath
if (npmPath === undefined) throw new Error('Start this program with "npm run test:portable"')
const npm = (cwd, ...args) => execFileSync(process.execPath, [npmPath, '--loglevel=error', ...args], { ...OPTIONS, cwd })

// Paths often contain spaces on Windows and macOS.
const project = mkdtempSync(join(tmpdir(), 'halocksmith portable-'))
try {
  npm(ROOT, 'pack', '--pack-destination', project)
  const [tarball] = readdirSync(project)
  writeFileSync(join(project, 'package.json'), '{ "private": true }')
  const driver = process.versions.sqlite === undefined ? ['@photostructure/sqlite@1.2.1'] : []
  npm(project, 'install', '--no-audit', '--no-fund', `./${tarball}`, 'proper-lockfile@4.1.2', ...driver)
  for (const file of ['test/portable/suite.mjs', 'test/package/app/lockfile.mjs'])
    copyFileSync(join(ROOT, file), join(project, basename(file)))
  process.exitCode = spawnSync(process.execPath, ['--test-reporter=spec', 'suite.mjs'], { ...OPTIONS, cwd: project }).status ?? 1
} finally {
  rmSync(project, { recursive: true, force: true, maxRetries: 10 })
}
