/** Installs programs and packages that only some tests need. Each is installed once, into a cache. A failed installation throws. */

import { createHash } from 'node:crypto'
import { existsSync, readlinkSync, symlinkSync } from 'node:fs'
import { chmod, cp, mkdir, mkdtemp, readFile, realpath, rm, symlink } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { downloadEnv, run, runWithEnv } from '../package/run.js'

const CACHE = fileURLToPath(new URL('../../node_modules/.cache/halocksmith', import.meta.url))

/**
 * Installs a package from conda-forge. Needs `micromamba` on the PATH.
 *
 * @param spec the name and exact version: `valkey-server=9.1.0`
 * @param cache If the tests run as root, PostgreSQL runs as another user, and needs a directory that this user can reach.
 * @returns the directory of its programs
 */
export async function installConda(spec: string, cache = CACHE): Promise<string> {
  const dir = await cached(join(cache, spec.replaceAll('=', '-')), (target) =>
    run(target, 'micromamba', 'create', '--quiet', '--yes', '--prefix', join(target, 'env'), '--channel', 'conda-forge', spec),
  )
  return join(dir, 'env/bin')
}

/**
 * Installs the npm packages that a directory's lock file pins.
 *
 * @param buildEnv Install scripts run only if this is given, with these environment variables.
 * @returns the `node_modules` directory
 */
export async function installPinned(source: string, buildEnv?: NodeJS.ProcessEnv): Promise<string> {
  const hash = createHash('sha256').update(await readFile(join(source, 'package-lock.json')))
  // A compiled addon only loads in the Node.js version that built it.
  if (buildEnv !== undefined) hash.update(process.versions.modules)
  const dir = await cached(join(CACHE, `${basename(source)}-${hash.digest('hex').slice(0, 12)}`), async (target) => {
    for (const file of ['package.json', 'package-lock.json']) await cp(join(source, file), join(target, file))
    const flags = ['--prefer-offline', '--no-audit', '--no-fund', '--loglevel=error', `--ignore-scripts=${buildEnv === undefined}`]
    await runWithEnv({ ...downloadEnv(), ...buildEnv }, target, 'npm', 'ci', ...flags)
  })
  return join(dir, 'node_modules')
}

/** `link` appears only when `fill` has succeeded. It is a symbolic link because a conda environment cannot be renamed. */
export async function cached(link: string, fill: (target: string) => Promise<unknown>): Promise<string> {
  await mkdir(join(link, '..'), { recursive: true })
  const marker = `${link}.installing`
  // Test files run in parallel, and would each compile the same addon.
  while (!existsSync(link) && !tryMarkInstalling(marker)) await delay(100)
  if (!existsSync(link)) await fillAndLink(link, fill).finally(() => rm(marker, { force: true }))
  return realpath(link)
}

/** Returns false if a running process has created the marker, a symbolic link whose target is its pid. */
function tryMarkInstalling(marker: string): boolean {
  try {
    symlinkSync(`${process.pid}`, marker)
    return true
  } catch {
    try {
      return !process.kill(Number(readlinkSync(marker)), 0)
    } catch {
      return true
    }
  }
}

async function fillAndLink(link: string, fill: (target: string) => Promise<unknown>): Promise<void> {
  const target = await mkdtemp(`${link}-`)
  try {
    await chmod(target, 0o755)
    await fill(target)
    await symlink(basename(target), link)
  } catch (error) {
    await rm(target, { recursive: true, force: true })
    // Another process may have finished first.
    if (!existsSync(link)) throw error
  }
}
