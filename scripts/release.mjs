// @ts-check
// Builds and checks halocksmith and halocksmith-lockfile, and writes their packed files to the project's root.
//
//   npm run release [-- --publish]       --publish also publishes both files, to the registry that npm is configured for
//
// Nothing is published until both packages have passed every check. After a partial failure, run the same command again.

import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const PACKAGES = ['halocksmith', 'halocksmith-lockfile']
const USAGE = 'Usage: npm run release [-- --publish]'
const COMMAND_TIMEOUT_MS = 10 * 60_000

/** Takes a lock with each installed package, loaded in both ways. */
const SMOKE_TEST = `
import { createRequire } from 'node:module'
for (const load of [(name) => import(name), createRequire(import.meta.url)]) {
  const [{ createLocksmith }, { MemoryStore }, { lockSync }] = await Promise.all(['halocksmith', 'halocksmith/memory', 'halocksmith-lockfile'].map(load))
  await createLocksmith({ store: new MemoryStore() }).using('release', () => lockSync('package.json')())
}`

const root = fileURLToPath(new URL('..', import.meta.url))
/** @param {string} file */
const read = (file) => readFileSync(join(root, file), 'utf8')
const { version, repository } = JSON.parse(read('package.json'))
/** @param {string} name */
const getFile = (name) => `${name}-${version}.tgz`

const shouldPublish = parseArguments()
checkSources()
run('npm', ['pack', '--loglevel=error'])
run(process.execPath, ['scripts/pack-lockfile.mjs'])
checkPackedFiles()
if (shouldPublish) publish()
else console.log(`Both packages of ${version} are ready. To publish them, run: npm run release -- --publish`)

/** @returns {boolean} whether to publish */
function parseArguments() {
  const args = process.argv.slice(2)
  // Without `--`, npm takes the flag as its own configuration.
  if (process.env.npm_config_publish !== undefined) fail(`--publish must follow "--". ${USAGE}`)
  const unknown = args.find((arg) => arg !== '--publish')
  if (unknown !== undefined) fail(`unknown argument "${unknown}". ${USAGE}`)
  return args.length > 0
}

function checkSources() {
  const changes = capture('git', ['status', '--porcelain', '--untracked-files=normal'])
  if (changes.status !== 0) fail(`git status failed. Run this command in a clone.\n${changes.stderr ?? changes.error}`)
  if (changes.stdout !== '') fail(`the working tree has changes. Commit or remove them:\n${changes.stdout}`)

  const [heading, ...lines] = (read('CHANGELOG.md').split(/^## /m)[1] ?? '').split('\n')
  if (heading?.trim() !== version || lines.join('').trim() === '') fail(`CHANGELOG.md must begin with the section "## ${version}"`)
  if (JSON.parse(read('package-lock.json')).version !== version) fail('package-lock.json has another version. Run npm install')

  const { GITHUB_REF_TYPE, GITHUB_REF_NAME, NPM_CONFIG_PROVENANCE } = process.env
  if (GITHUB_REF_TYPE === 'tag' && GITHUB_REF_NAME !== `v${version}`) fail(`the tag is ${GITHUB_REF_NAME}, but the version is ${version}`)
  if (NPM_CONFIG_PROVENANCE === 'true' && repository === undefined) fail('provenance requires "repository" in package.json')
}

function checkPackedFiles() {
  const files = PACKAGES.map(getFile)
  for (const file of files) {
    run('npm', ['exec', '--no', '--', 'publint', 'run', file, '--strict'])
    run('npm', ['exec', '--no', '--', 'attw', file, '--format', 'ascii'])
  }
  const project = mkdtempSync(join(tmpdir(), 'halocksmith-release-'))
  process.on('exit', () => rmSync(project, { recursive: true, force: true }))
  const dependencies = Object.fromEntries(PACKAGES.map((name) => [name, `file:${join(root, getFile(name))}`]))
  writeFileSync(join(project, 'package.json'), JSON.stringify({ private: true, dependencies }))
  writeFileSync(join(project, 'main.mjs'), SMOKE_TEST)
  run('npm', ['install', '--offline', '--no-audit', '--no-fund', '--loglevel=error'], project)
  run(process.execPath, ['main.mjs'], project)
}

function publish() {
  const tag = version.includes('-') ? 'next' : 'latest'
  for (const name of PACKAGES.filter((name) => !isPublished(name))) {
    // Without --access, npm refuses to generate provenance for a package that is not in the registry yet.
    run('npm', ['publish', getFile(name), '--tag', tag, '--access', 'public', '--loglevel=warn'])
  }
  console.log(`Published both packages of ${version}`)
}

/**
 * Whether the registry already has this packed file. Exits if it has the version with other contents.
 *
 * @param {string} name
 */
function isPublished(name) {
  const spec = `${name}@${version}`
  const { status, stdout, stderr } = capture('npm', ['view', spec, 'dist.integrity', '--json', '--prefer-online'])
  const reply = JSON.parse(stdout || 'null')
  if (reply?.error?.code === 'E404' || (status === 0 && reply === null)) return false
  if (status !== 0) fail(`cannot look up ${spec} in the registry:\n${stderr}`)
  const hash = createHash('sha512').update(readFileSync(join(root, getFile(name))))
  if ([reply].flat()[0] !== `sha512-${hash.digest('base64')}`) fail(`${spec} is already published with other contents. Use a new version`)
  console.log(`${spec} is already published`)
  return true
}

/**
 * Runs a command on this terminal, where npm may ask for a one-time password. Exits if the command fails.
 *
 * @param {string} program
 * @param {string[]} args
 */
function run(program, args, cwd = root) {
  const { status, error } = spawnSync(program, args, { ...getSpawnOptions(program), cwd, stdio: 'inherit' })
  if (status !== 0) fail(`${[program, ...args].join(' ')} failed${error === undefined ? '' : `: ${error.message}`}`)
}

/**
 * @param {string} program
 * @param {string[]} args
 */
function capture(program, args) {
  return spawnSync(program, args, { ...getSpawnOptions(program), cwd: root, encoding: 'utf8' })
}

/**
 * On Windows npm is a batch file, which needs a shell.
 *
 * @param {string} program
 */
function getSpawnOptions(program) {
  return { shell: process.platform === 'win32' && program === 'npm', timeout: COMMAND_TIMEOUT_MS }
}

/**
 * @param {string} reason
 * @returns {never}
 */
function fail(reason) {
  console.error(`Cannot release: ${reason}`)
  process.exit(1)
}
