import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { findDeadLinks } from './links.js'
import { listFiles, projectFiles, read } from './project-files.js'

/** Checks the links from Markdown pages to other pages, tests and sources. */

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
