import { execFileSync, spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { parseBashLine, toBashCompletion } from '../../../../src/cli/completion/shell-words.js'
import { formatCommand } from '../../../../src/cli/output/advice.js'
import { hasControls, quoteShellWord } from '../../../../src/util/quote.js'

const NAMES = [
  'a',
  'a b',
  "it's",
  '"',
  '$(touch x)`x`$HOME',
  'a\\b',
  'a\nb',
  "'\u001b[2J'\\\n",
  '*',
  '~',
  'a:b=c',
  'ä 名前',
  '!',
  '#',
  '-n',
  '',
]

describe('shell quoting', () => {
  const probe = spawnSync('bash', ['-c', "printf %s $'\\u0041'"], { encoding: 'utf8' })
  // macOS has bash 3.2.
  const hasUnicodeEscapes = probe.stdout === 'A'

  test.for(NAMES)('keeps %j as one word', (name, { skip }) => {
    skip(probe.error !== undefined, 'bash not found on PATH')
    skip(hasControls(name) && !hasUnicodeEscapes, 'bash lacks Unicode escapes. Install bash 4.2 or later')
    const quotes = name === '' ? [] : (['', "'", '"'] as const)
    const words = [
      quoteShellWord(name),
      ...quotes.map((quote) => `${quote}${toBashCompletion(name, { words: [], quote, keptLength: 0 })}${quote}`),
    ]
    const script = words.map((word) => `printf '%s\\0' ${word}`).join('\n')
    const output = execFileSync('bash', ['-c', script], { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C.UTF-8' } })
    expect(output).toBe(`${name}\0`.repeat(words.length))
    expect(formatCommand('show', {}, name)).toBe(`halocksmith show ${name.startsWith('-') ? `-- ${name}` : quoteShellWord(name)}`)
  })
})

describe('a bash command line', () => {
  const BREAKS = ' \t\n"\'><=;|&(:'

  test.each([
    ['halocksmith show ', ['halocksmith', 'show', ''], '', 0],
    ['h show orders:1', ['h', 'show', 'orders:1'], '', 7],
    ['h show --url=redis://h a', ['h', 'show', '--url=redis://h', 'a'], '', 0],
    ['h show "my lo', ['h', 'show', 'my lo'], '"', 0],
    ["h show 'a:$", ['h', 'show', 'a:$'], "'", 0],
    ['h  show my\\ lo\\:c', ['h', 'show', 'my lo:c'], '', 0],
    ["h --prefix '' 'a'b", ['h', '--prefix', '', 'ab'], '', 0],
  ])('is split into words: %j', (text, words, quote, keptLength) => {
    expect(parseBashLine(text, BREAKS)).toEqual({ words, quote, keptLength })
  })

  test.each(['h show $', 'h show "$(a', 'h show `a'])('is not parsed if it ends in an incomplete expansion: %j', (text) => {
    expect(parseBashLine(text, BREAKS)).toBeUndefined()
  })

  test('is completed with only the part after the last colon', () => {
    expect(toBashCompletion('orders:1 2', parseBashLine('h show orders:1', BREAKS)!)).toBe('1\\ 2')
  })
})
