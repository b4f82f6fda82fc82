import { describe, expect, test } from 'vitest'
import { projectFiles, read } from './project-files.js'

// The character classes keep the patterns from matching this file.
const FORBIDDEN: Record<string, RegExp> = {
  'a marker for unfinished work': /\b(?:T[O]DO|F[I]XME|X[X]X)\b/,
  'a machine-specific path': /(?<![\w.~-])\/(?:[t]mp|[r]oot|[h]ome|[w]ork)\//,
  'a path outside the project': /\.\.\/[s]hared\b(?!\/[\w/-]+\.js')/,
}

/** Returns a message for each line of `text` that matches a forbidden pattern. */
const findViolations = (file: string, text: string): string[] =>
  text
    .split('\n')
    .flatMap((line, index) =>
      Object.entries(FORBIDDEN).flatMap(([label, pattern]) =>
        pattern.test(line) ? [`${file}:${index + 1}: ${label}: ${line.trim()}`] : [],
      ),
    )

test('no file contains unfinished-work markers or machine-specific paths', () => {
  // Checksums and compressed data can match by chance.
  const files = projectFiles().filter((file) => !/package-lock\.json$|\.(br|png)$/.test(file))
  expect(files).toContain('package.json')
  expect(files.flatMap((file) => findViolations(file, read(file)))).toEqual([])
})

describe('the check', () => {
  test.each(['// T_O_D_O: later', "open('/_tmp/x')", 'cd /_home/me', 'see .._/shared/page.md', '/_work/main'])('rejects %s', (line) => {
    expect(findViolations('x', line.replaceAll('_', ''))).toHaveLength(1)
  })

  test.each(['test/_tmp/x', 'https://host/_home/', './_work/', 'toDo', 'shared/x'])('accepts %s', (line) => {
    expect(findViolations('x', line.replaceAll('_', ''))).toEqual([])
  })
})
