import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { findCodeBlocks } from '../support/doc-examples.js'
import { findDeadLinks } from './links.js'
import { listFiles, projectFiles, read } from './project-files.js'

/** Checks the links from Markdown pages to other pages, tests and sources, and the width of the examples. */

/** The site wraps a longer line, without indentation. */
const MAX_EXAMPLE_COLUMNS = 92

const root = fileURLToPath(new URL('../..', import.meta.url))
const pages = projectFiles().filter((file) => file.endsWith('.md'))

test.each(pages)('%s has no dead links', (page) => {
  expect(findDeadLinks(page, read(page), (path) => existsSync(`${root}/${path}`))).toEqual([])
})

test('the index links every page of the manual', () => {
  const index = read('docs/README.md')
  const manual = pages.flatMap((page) => /^docs\/([^/]+)$/.exec(page)?.[1] ?? [])
  expect(manual.filter((page) => !index.includes(`](${page})`))).toEqual(['README.md'])
})

test('the examples of the manual fit the width of the site', () => {
  // A console block shows real output, and scrolls.
  const examples = findCodeBlocks().filter(({ where, info }) => !where.startsWith('docs/internals/') && !info.startsWith('console'))
  const lines = examples.flatMap(({ where, code }) => code.split('\n').map((line) => ({ where, line })))
  expect(lines).not.toEqual([])
  expect(lines.filter(({ line }) => line.length > MAX_EXAMPLE_COLUMNS)).toEqual([])
})

test('the examples that the manual names exist in the repository', () => {
  const paths = listFiles('docs', '.md').flatMap((page) => read(page).match(/(?<=`)examples\/[\w./-]+/g) ?? [])
  expect(paths).not.toEqual([])
  expect(paths.filter((path) => !existsSync(`${root}/${path}`))).toEqual([])
})

test('the pages and anchors that the sources cite exist', () => {
  const cited = listFiles('src', '.ts').flatMap((file) => read(file).match(/docs\/[a-z/-]+\.md(#[\w-]+)?/g) ?? [])
  const links = cited.map((target) => `[](${target})`).join()
  expect(cited).not.toEqual([])
  expect(findDeadLinks('README.md', links, (path) => existsSync(`${root}/${path}`))).toEqual([])
})

describe('the check detects', () => {
  const text = '# A heading, `code` and all\n[a](#a-heading-code-and-all) [b](#none) [c](gone.md) [d](here.md) [e](https://host/)'

  test('missing files and anchors', () => {
    expect(findDeadLinks('docs/page.md', text, (path) => path !== 'docs/gone.md')).toEqual(['#none', 'gone.md'])
  })
})
