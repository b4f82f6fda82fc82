import { expect, test } from 'vitest'
import { readProcFile } from '../../../../src/util/process/proc-file.js'

test('reads a file of the process on Linux, and nothing on other systems', () => {
  expect(readProcFile('self/stat').split(' ')[0]).toBe(process.platform === 'linux' ? `${process.pid}` : '')
})

test('returns an empty string for a missing file', () => {
  expect(readProcFile('self/missing')).toBe('')
})
