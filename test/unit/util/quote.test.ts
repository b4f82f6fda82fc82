import { expect, test } from 'vitest'
import { quoteShellWord } from '../../../src/util/quote.js'

/** test/unit/cli/completion/shell-words.test.ts passes quoted words to a real shell. */

test.each([
  ['orders:1', 'orders:1'],
  ['', "''"],
  ['=ls', "'=ls'"],
  ['$(x) y', "'$(x) y'"],
  ["it's", "'it'\\''s'"],
  ["'\n", "$'\\'\\u000a'"],
])('a suggested command for a POSIX shell shows %j as %s', (text, expected) => {
  expect(quoteShellWord(text, 'linux')).toBe(expected)
})

test.each([['C:\\locks', 'C:\\locks'], ["it's a&b", `"it's a&b"`], ...['%OS%', '$(x)', 'a"b', 'a\nb'].map((text) => [text, '"…"'])])(
  'a suggested command on Windows shows %j as %s',
  (text, expected) => {
    expect(quoteShellWord(text, 'win32')).toBe(expected)
  },
)
