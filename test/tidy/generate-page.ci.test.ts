import { minifySync } from 'rolldown/utils'
import { expect, test } from 'vitest'
import { PAGE } from '../../src/dashboard/page.generated.js'
import { read } from './project-files.js'

/** Returns what a browser acts on. */
function withoutComments(file: string, text: string): string {
  if (file.endsWith('.mjs')) return minifySync(file, text, { module: true, compress: false, mangle: false }).code
  return file.endsWith('.css')
    ? text
        .replace(/\/\*[\s\S]*?\*\//g, '')
        .replace(/\s+/g, ' ')
        .trim()
    : text
}

test('the generated dashboard module differs from the page files only in comments', () => {
  expect(PAGE.size).toBeGreaterThan(5)
  for (const [file, { text }] of PAGE) expect(withoutComments(file, text)).toBe(withoutComments(file, read(`src/dashboard/page/${file}`)))
})
