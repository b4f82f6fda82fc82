import { posix } from 'node:path'
import { describe, expect, test } from 'vitest'
import { read } from './project-files.js'

/** Checks that every export, and every member of an exported interface, has a docstring for editors to show. */

const declarationPattern = (name: string): RegExp =>
  new RegExp(`^export (?:declare )?(?:abstract )?(?:interface|class|function|const|type) ${name}\\b`, 'm')

interface NameList {
  readonly names: readonly string[]
  readonly from: string | undefined
  readonly isExport: boolean
}

/** Parses the import and export lists of a file, such as `export { a, type B } from './c.js'`. */
const parseNameLists = (text: string): NameList[] =>
  [...text.matchAll(/^(import|export) (?:type )?\{ (.*?),? \}(?: from '(\..*)\.js')?;$/gm)].map(([, verb, names = '', from]) => {
    return { names: names.split(', ').map((name) => name.replace('type ', '')), from, isExport: verb === 'export' }
  })

/** Follows re-exports to the file that declares a name. */
function findDeclaringFile(name: string, file: string): string {
  const text = read(file)
  if (declarationPattern(name).test(text)) return file
  const from = parseNameLists(text).find((list) => list.from !== undefined && list.names.includes(name))?.from
  if (from === undefined) throw new Error(`${file} neither declares nor imports ${name}`)
  return findDeclaringFile(name, posix.join(posix.dirname(file), `${from}.d.ts`))
}

/** Returns the lines of a declaration in tsc's output that have no docstring. */
function findUndocumented(name: string, text: string): string[] {
  // An inline return type is documented by its function's docstring.
  const lines = text.replace(/<\{[^}]*\}>/g, '<object>').split('\n')
  const first = lines.findIndex((line) => declarationPattern(name).test(line))
  const last = / interface /.test(lines[first] as string) ? lines.indexOf('}', first) : first
  const isComment = (line: string | undefined): boolean => /^\s*(\/\*|\*)/.test(line as string)
  return lines.filter((line, i) => i >= first && i <= last && !isComment(line) && !isComment(lines[i - 1]) && !/^\s*\}/.test(line))
}

const { exports } = JSON.parse(read('package.json'))
const entries = Object.values<any>(exports).flatMap((entry) => entry.import?.types.replace('./', '').replace('.d.mts', '.d.ts') ?? [])

// Several entry points have `export *` from api.d.ts.
test.each([...entries, 'dist/api.d.ts'])('every export of %s has a docstring', (entry) => {
  const functions = read(entry).match(/(?<=^export declare function )\w+/gm) ?? []
  const names = [...functions, ...parseNameLists(read(entry)).flatMap((list) => (list.isExport ? list.names : []))]
  expect(names).not.toEqual([])
  const problems = names.flatMap((name) => {
    const declaringFile = findDeclaringFile(name, entry)
    const source = declaringFile.replace(/^dist\/|\.d\.ts$/g, '')
    return findUndocumented(name, read(declaringFile)).map((line) => `${source}: ${name}: ${line.trim()}`)
  })
  expect(problems).toEqual([])
})

describe('the check detects', () => {
  const text = `/** A. */
export interface A {
    /** B. */
    b: {
        c: string;
    };
    /** D. */
    d(): Promise<{
        e: string;
    }>;
    d(f: string): void;
}
export type G = string;`

  test.each([
    ['A', ['c: string;', 'd(f: string): void;']],
    ['G', ['export type G = string;']],
  ])('missing docstrings in %s', (name, missing) => {
    expect(findUndocumented(name, text).map((line) => line.trim())).toEqual(missing)
  })
})
