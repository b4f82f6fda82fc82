/** Finds the source modules in a bundle. The build keeps their names but not their paths, so each is recognized by what it declares. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const STORES = ['redis', 'postgres', 'mysql', 'mongodb', 'sqlite'] as const

/** The directories of src/ that an application pays for only if it uses them. */
export const PARTS = [
  ...STORES.map((store) => `store/${store}`),
  ...['store/memory', 'cli', 'v2', 'dashboard', 'fence', 'lockfile', 'nestjs', 'opentelemetry', 'rate-limit', 'testing'],
]

const SRC = fileURLToPath(new URL('../../src', import.meta.url))
const DECLARATION = /^[\t ]*(?:export )?(?:abstract |async )?(?:function\*?|class|const|let|var) (\w+)/gm

const findNames = (code: string): string[] => Array.from(code.matchAll(DECLARATION), ([, name]) => name as string)

/** For each name that is declared only once in src/, the module that declares it. */
const MARKERS = findMarkers()

function findMarkers(): Map<string, string> {
  const files = readdirSync(SRC, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'))
  const modules = new Map<string, string[]>()
  for (const file of files) {
    for (const name of findNames(readFileSync(join(SRC, file), 'utf8'))) modules.set(name, [...(modules.get(name) ?? []), file])
  }
  // Bundlers and applications declare single words too.
  const isMarker = (name: string, { length }: string[]) => length === 1 && /[a-z][A-Z]|[A-Z]_/.test(name)
  return new Map([...modules].flatMap(([name, found]) => (isMarker(name, found) ? [[name, found[0] as string]] : [])))
}

/** The modules that have a marker, as paths in src/. */
export const KNOWN_MODULES = [...new Set(MARKERS.values())].sort()

/** @param code a bundle that is not minified */
export function findModules(code: string): string[] {
  return [...new Set(findNames(code).flatMap((name) => MARKERS.get(name) ?? []))].sort()
}

export const isInPart = (module: string, part: string): boolean => module.startsWith(`${part}/`)

/** Returns the modules of a bundle that belong to one of {@link PARTS} other than `allowed`. */
export function findForeignModules(code: string, allowed: readonly string[]): string[] {
  return findModules(code).filter((module) => PARTS.some((part) => isInPart(module, part) && !allowed.includes(part)))
}
