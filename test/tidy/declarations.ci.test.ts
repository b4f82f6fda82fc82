import { posix } from 'node:path'
import { expect, test } from 'vitest'
import { read } from './project-files.js'

/** Keeps a snapshot of the public declarations, so that every change to them shows in a diff. Update it with `npx vitest run declarations -u`. */

/** Returns a file and those whose exports it repeats with `export *`. */
const withStarExports = (file: string): string[] => [
  file,
  ...[...read(file).matchAll(/^export \* from '(\..*)\.js';/gm)].map(([, from]) => posix.join(posix.dirname(file), `${from}.d.ts`)),
]

/** Returns the top-level statements of a file from tsc, without comments and private members. */
const readStatements = (file: string): string[] =>
  read(file)
    .replace(/ *\/\*[\s\S]*?\*\/\n?|^ +(private .*|#private;)\n/gm, '')
    .split(/\n(?=[a-z])/)

/** Adds the declaration of a name, and those of all names that it refers to. */
function collect(file: string, name: string, found: Map<string, string[]>): void {
  if (found.has(`${file} ${name}`)) return
  const declarations: string[] = []
  found.set(`${file} ${name}`, declarations)
  for (const statement of readStatements(file)) {
    const [, names, from] = /^(?:import|export) (?:type )?\{(.*)\} from '(\..*)\.js';/.exec(statement) ?? []
    if (names?.split(/\W+/).includes(name)) collect(posix.join(posix.dirname(file), `${from}.d.ts`), name, found)
    const declared = /^(?:export |declare |abstract |default )*(?:interface|class|function|const|type) (\w+)/.exec(statement)?.[1]
    if (declared !== name && !statement.startsWith('declare module')) continue
    declarations.push(statement.trim())
    for (const [word] of statement.matchAll(/\b[A-Z]\w*|(?<=typeof )\w+/g)) collect(file, word, found)
  }
}

test('the public declarations match their snapshot', async () => {
  const found = new Map<string, string[]>()
  const lists = Object.entries<any>(JSON.parse(read('package.json')).exports).flatMap(([subpath, entry]) => {
    const file = entry.import?.types.replace('./', '').replace('.d.mts', '.d.ts')
    if (file === undefined) return []
    const names = withStarExports(file).flatMap((source) => {
      const exported = read(source).matchAll(/^export (?:type )?\{(.*?)\}|^export (?:declare )?\w+ (\w+)/gm)
      const own = [...exported].flatMap(([, list, name = '']) => list?.match(/\b(?!type\b|as\b)\w+/g) ?? name).filter(Boolean)
      for (const name of own) collect(source, name, found)
      return own
    })
    return [`// ${posix.join('halocksmith', subpath)}\n${[...new Set(names)].sort().join('\n')}`]
  })
  const declarations = [...new Set([...found.values()].map((overloads) => overloads.join('\n')))].filter(Boolean).sort()
  await expect(`${[...lists, ...declarations].join('\n\n')}\n`).toMatchFileSnapshot('../released/declarations.txt')
})
