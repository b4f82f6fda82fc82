import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { lock } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'

test.each([
  ['a signal', new AbortController().signal],
  ['a promise', Promise.resolve({})],
])('rejects %s as the options before it creates anything', async (_, options) => {
  const dir = createTempDir()
  await expect(lock(join(dir, 'data'), options as object)).rejects.toMatchObject({ code: 'ERR_INVALID_ARG_VALUE' })
  expect(readdirSync(dir)).toEqual([])
})
