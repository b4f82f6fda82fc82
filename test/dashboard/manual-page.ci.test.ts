import { expect, test } from 'vitest'
import { read } from '../tidy/project-files.js'

test("the dashboard's page about an open transaction has the commands of the manual", () => {
  const [section = ''] = /^### An open transaction\n.*?(?=^#{2,3} )/ms.exec(read('docs/errors.md')) ?? []
  const documented = Array.from(section.matchAll(/^```\w+\n(.*?)\n```$/gms), ([, code]) => code)
  const blocks = read('src/dashboard/page/open-transaction.html').matchAll(/<pre.*?>(.*?)<\/pre>/gs)
  const served = Array.from(blocks, ([, code = '']) => code.replaceAll('&lt;', '<').replaceAll('&gt;', '>'))
  expect(documented).not.toEqual([])
  expect(served).toEqual(documented)
})
