/** Creates users' projects from the installed package and links to other packages, without running npm for each project. */

import { readFileSync } from 'node:fs'
import { mkdir, mkdtemp, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { installPrisma } from '../support/databases/prisma.js'
import { installPinned } from '../support/install.js'
import { run } from './run.js'

/** Compiling without optimization takes a third of the time. */
const BUILD_ENV = { CFLAGS: '-O0', CXXFLAGS: '-O0', npm_config_build_from_source: 'true' }

/** The directories whose package.json pins packages, in order of preference, and how to get their `node_modules`. */
const SOURCES = [
  source('../..', async (root) => join(root, 'node_modules')),
  source('libraries', installPinned),
  source('better-sqlite3', (dir) => installPinned(dir, BUILD_ENV)),
  source('../support/databases', installPinned),
  source('../support/databases/prisma', installPrisma),
  source('lockfile-users', installPinned),
  source('package-managers', installPinned),
  source('orms', installPinned),
  source('record-libraries', installPinned),
]

function source(path: string, install: (dir: string) => Promise<string>) {
  const dir = fileURLToPath(new URL(path, import.meta.url))
  const names = Object.keys(JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8')).devDependencies)
  let modules: Promise<string> | undefined
  return { names, install: () => (modules ??= install(dir)) }
}

/** Returns the directory of a pinned package, and installs it if necessary. */
export async function locatePackage(name: string): Promise<string> {
  const match = SOURCES.find(({ names }) => names.includes(name))
  if (match === undefined) throw new Error(`${name} is not pinned. Add it to test/package/libraries/package.json`)
  return join(await match.install(), name)
}

/**
 * Copies a project to a new sibling directory, where only halocksmith and `packages` can be imported.
 *
 * @param packages names from a package.json in {@link SOURCES}. `redis-4 as redis` gives an alias its real name.
 */
export async function createProject(app: string, packages: readonly string[] = []): Promise<string> {
  const project = await mkdtemp(`${app}-`)
  // `fs.cp` makes several asynchronous calls for each file, and is much slower.
  await run(app, 'cp', '-RP', '.', project)
  for (const entry of packages) {
    const [pinned, name = pinned] = entry.split(' as ') as [string, string?]
    const link = join(project, 'node_modules', name)
    await mkdir(dirname(link), { recursive: true })
    await symlink(await locatePackage(pinned), link, 'junction')
  }
  return project
}
