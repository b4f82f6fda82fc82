import { describe, expect, test } from 'vitest'
import { projectFiles, read } from './tree.js'

/** The title of a test is the rule that it shows, in one line of a reporter. What led to the rule belongs into the test. */
const MAX_LENGTH = 89

/** A text in quotes, and behind it the function that is called with it, maybe with options between them. */
const TITLE = /\(\s*(['"`])((?:\\.|(?!\1)[^\\])*)\1,\s*(?:\{[^}]*\},\s*)?(?:async\s*)?(?:\(|function\b|\w+ =>|\w+\))/g

const titlesIn = (text: string): string[] => [...text.matchAll(TITLE)].map((found) => found[2] as string)

test(`titles of tests have at most ${MAX_LENGTH} characters`, () => {
  const files = projectFiles().filter((file) => file.endsWith('.test.ts'))
  const titles = files.flatMap((file) => titlesIn(read(file)).map((title) => ({ file, title })))
  expect(titles.length).toBeGreaterThan(1_000)
  expect(titles.filter(({ title }) => title.length > MAX_LENGTH)).toEqual([])
})

describe('this test notices the title', () => {
  test.each([
    "test('a title', () => {})",
    "test('a title', { timeout: 5 }, async ({ skip }) => {})",
    'describe.each([1, 2])("a title", (one) => {})',
    'test.each([\n  [1],\n])(\n  `a title`,\n  async (one) => {})',
    "test('a title', work)",
  ])('of %s', (code) => {
    expect(titlesIn(code)).toEqual(['a title'])
  })
})
