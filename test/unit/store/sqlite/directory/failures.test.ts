import { constants } from 'node:os'
import { expect, test } from 'vitest'
import { translateFileError } from '../../../../../src/store/sqlite/directory/failures.js'
import { isBusyError } from '../../../../../src/store/sqlite/driver.js'
import { createTempDir } from '../../../../support/file/temp-dir.js'

/** Contains the text of errors of several classes, as a path can. */
const MESSAGE = '/srv/fullstack/readonly/ENOSPC/database is locked/malformed'

const createError = (fields: object): Error => Object.assign(new Error(MESSAGE), fields)
const system = (code: string) => [code, [{ code }]] as const
/** The fields of node:sqlite and @photostructure/sqlite, and those of better-sqlite3. */
const sqlite = (code: string, errcode: number) => [code, [{ code: 'ERR_SQLITE_ERROR', errcode }, { code }]] as const

test.each([
  [...system('EACCES'), 'refused', 'no write permission'],
  [...system('EPERM'), 'refused', 'no write permission'],
  [...sqlite('SQLITE_PERM', 3), 'refused', 'no write permission'],
  [...sqlite('SQLITE_READONLY', 8), 'refused', 'no write permission'],
  [...sqlite('SQLITE_READONLY_DIRECTORY', 1544), 'refused', 'no write permission'],
  [...sqlite('SQLITE_CANTOPEN', 14), 'refused', 'cannot be opened'],
  [...system('EROFS'), 'refused', 'is read-only'],
  [...system('ENOTDIR'), 'refused', 'is a file'],
  [...system('EEXIST'), 'refused', 'is a file'],
  [...system('ENOENT'), 'refused', 'broken symbolic links'],
  [...system('ELOOP'), 'refused', 'broken symbolic links'],
  [...system('ENAMETOOLONG'), 'refused', 'too long'],
  [...system('EMFILE'), 'refused', 'too many files'],
  [...system('ENFILE'), 'refused', 'too many files'],
  [...system('EIO'), 'refused', 'Check the disk'],
  [...sqlite('SQLITE_IOERR_WRITE', 778), 'refused', 'Check the disk'],
  [...sqlite('SQLITE_NOTADB', 26), 'refused', 'is corrupt'],
  [...sqlite('SQLITE_CORRUPT', 11), 'refused', 'is corrupt'],
  [...system('ENOSPC'), 'unreachable', 'disk is full'],
  ['EDQUOT', [{ code: 'UNKNOWN', errno: -constants.errno.EDQUOT }], 'unreachable', 'disk is full'],
  [...sqlite('SQLITE_FULL', 13), 'unreachable', 'disk is full'],
  [...sqlite('SQLITE_IOERR_SHMSIZE', 4874), 'unreachable', 'disk is full'],
  [...sqlite('SQLITE_PROTOCOL', 15), 'unreachable', 'Try again'],
])('classifies %s', (_code, shapes, kind, text) => {
  const dir = createTempDir()
  for (const cause of shapes.map(createError)) {
    const failure = translateFileError(dir, cause)
    expect(failure).toMatchObject({ kind, cause, message: expect.stringContaining(text) })
    expect(failure.message).toContain(MESSAGE)
    expect(failure.message).not.toMatch(/server/i)
    expect(isBusyError(cause)).toBe(false)
  }
})

test.each([{}, { code: 'EXDEV' }, { errcode: 1 }])('treats an error with %j as permanent, whatever its message says', (fields) => {
  const failure = translateFileError('/locks', createError(fields))
  expect(failure).toMatchObject({ kind: 'refused', message: `SQLite store at /locks: ${MESSAGE}` })
  expect(isBusyError(failure.cause)).toBe(false)
})

test.each([sqlite('SQLITE_BUSY', 5), sqlite('SQLITE_BUSY_RECOVERY', 261), sqlite('SQLITE_LOCKED', 6)])('%s means busy', (_code, shapes) => {
  for (const fields of shapes) expect(isBusyError(Object.assign(new Error(), fields))).toBe(true)
})
