import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = join(dirname(fileURLToPath(import.meta.url)), '../..')

/** Reads a file. The path is relative to the project root and uses forward slashes. */
export const read = (path: string): string => readFileSync(join(root, path), 'utf8')

/** Recursively lists the files in a directory that end with `suffix`. */
export const listFiles = (dir: string, suffix: string): string[] =>
  readdirSync(join(root, dir), { recursive: true, encoding: 'utf8' })
    .map((path) => posix.join(dir, path.replaceAll('\\', '/')))
    .filter((path) => path.endsWith(suffix))
    .sort()

/** Lists all tracked files, and all untracked files that are not ignored. */
export const projectFiles = (): string[] =>
  execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], { cwd: root, encoding: 'utf8' })
    .split('\0')
    .filter((path) => path !== '' && existsSync(join(root, path)))

/** Returns a module's imports in any syntax, including type imports: project paths for relative imports, specifiers for packages. */
export function parseImports(path: string, text: string): string[] {
  const code = text.replace(/\/\*[\s\S]*?\*\//g, '').replace(/^\s*\/\/.*$/gm, '')
  const specifiers = [...code.matchAll(/(?<!')\b(?:from|import|require)\s*\(?\s*(['"])(.+?)\1/g)].map((match) => match[2] as string)
  return specifiers.map((specifier) =>
    specifier.startsWith('.') ? posix.join(dirname(path), specifier).replace(/\.js$/, '.ts') : specifier,
  )
}
