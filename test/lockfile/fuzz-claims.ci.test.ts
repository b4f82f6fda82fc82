import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { checkSync, lockSync } from '../../src/lockfile/index.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { damagedJson, fuzzParams } from '../support/util/fuzz.js'

test('a damaged claim causes no error', () => {
  const file = join(createTempDir(), 'file')
  const release = lockSync(file, { realpath: false })
  const dir = `${file}.lock.owner`
  const path = join(dir, readdirSync(dir).find((name) => name.endsWith('.claim')) as string)
  const claim = readFileSync(path, 'utf8')

  const property = fc.property(damagedJson(JSON.parse(claim)), (text) => {
    writeFileSync(path, `${text}\n`)
    expect(checkSync(file, { realpath: false })).toBeTypeOf('boolean')
  })
  try {
    fc.assert(property, fuzzParams(500))
  } finally {
    writeFileSync(path, claim)
    release()
  }
})
