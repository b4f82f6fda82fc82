/** Packs the package and installs it as a user does. */

import { cp, mkdtemp, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TestProject } from 'vitest/node'
import { projectFiles } from '../tidy/tree.js'
import { npm, run } from './run.js'

declare module 'vitest' {
  interface ProvidedContext {
    /** The paths in the packed package. */
    packed: string[]
    /** A project with nothing but the package, and the programs of `app/`. */
    app: string
    /** The same within reach of the packages of `tools/`. */
    appWithTools: string
  }
}

const here = fileURLToPath(new URL('.', import.meta.url))
const root = join(here, '../..')

/** Runs once, before all tests. */
export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  const folder = await realpath(await mkdtemp(join(tmpdir(), 'halocksmith-package-')))
  const remove = () => rm(folder, { recursive: true, force: true })
  await install(project, folder).catch(async (error) => {
    await remove()
    throw error
  })
  return remove
}

async function install(project: TestProject, folder: string): Promise<void> {
  const [{ filename, files }] = JSON.parse(await npm(root, 'pack', '--json', '--pack-destination', folder))

  const app = join(folder, 'app')
  await installApp(app, join(folder, filename))

  const tools = join(folder, 'tools')
  await cp(join(here, 'tools'), tools, { recursive: true })
  await npm(tools, 'ci', '--ignore-scripts')
  // The project's own, which need not be fetched again.
  await symlink(join(root, 'node_modules/vitest'), join(tools, 'node_modules/vitest'), 'junction')
  const appWithTools = join(tools, 'app')
  await cp(app, appWithTools, { recursive: true })

  project.provide('packed', files.map(({ path }: { path: string }) => path).sort())
  project.provide('app', app)
  project.provide('appWithTools', appWithTools)
}

/** Commits the project's files, as they are now, to a new repository. */
export async function createRepository(repository: string): Promise<void> {
  for (const file of projectFiles()) await cp(join(root, file), join(repository, file))
  await run(repository, 'git', 'init', '--quiet')
  await run(repository, 'git', 'add', '--all')
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost', '-c', 'commit.gpgsign=false']
  await run(repository, 'git', ...author, 'commit', '--quiet', '--message=test')
}

/** A project with the programs of `app/`, and the package from wherever `address` says. */
export async function installApp(app: string, address: string, ...options: string[]): Promise<void> {
  await cp(join(here, 'app'), app, { recursive: true })
  await writeFile(join(app, 'package.json'), '{ "private": true }')
  await npm(app, 'install', ...options, address)
}
