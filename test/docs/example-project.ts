import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { getGuideSection } from '../support/guides.js'

const root = fileURLToPath(new URL('../..', import.meta.url))

/**
 * Writes an example of several files to a directory, in which it can import the built package.
 *
 * @param packageDirs further packages, by name
 */
export function writeExampleProject(dir: string, files: Record<string, string>, packageDirs: Record<string, string> = {}): void {
  for (const [name, target] of Object.entries({ halocksmith: root, ...packageDirs })) {
    const link = join(dir, 'node_modules', name)
    mkdirSync(dirname(link), { recursive: true })
    symlinkSync(target, link, 'junction')
  }
  for (const [name, code] of Object.entries(files)) writeFileSync(join(dir, name), code)
}

/** Copies the built package into `dir`, and returns the copy. Unlike a link, it cannot load the drivers of this repository. */
export function copyPackage(dir: string): string {
  const copy = join(dir, 'halocksmith')
  for (const path of ['package.json', 'dist']) cpSync(join(root, path), join(copy, path), { recursive: true })
  return copy
}

/** Returns the packages that docs/workflow-engines.md tells the user of an engine to install. */
export function getEnginePackages(engine: string): string[] {
  const [line = ''] = /^To try it, .*/m.exec(getGuideSection('workflow-engines', engine)) ?? []
  return line.match(/(?<=`)[@a-z/]+(?=`)/g) ?? []
}
