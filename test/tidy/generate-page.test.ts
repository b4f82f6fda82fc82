import { expect, test } from 'vitest'
import { PAGE } from '../../src/dashboard/page.generated.js'
import { read } from './project-files.js'

test('the generated dashboard module contains the page files unchanged', () => {
  expect(PAGE.size).toBeGreaterThan(5)
  for (const [file, { text }] of PAGE) expect(text).toBe(read(`src/dashboard/page/${file}`))
})
