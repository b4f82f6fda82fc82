import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, chownSync, existsSync, linkSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { extendPermissions } from '../../../src/store/sqlite/directory/permissions.js'
import { useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { getRejection } from '../../support/locksmiths.js'

/** What the SQLite store creates and changes in its directory, and what it leaves alone. */

const createLocksmith = useFileLocksmiths()
const getMode = (path: string): string => (statSync(path).mode & 0o7777).toString(8)

test("hides its own files from Git, but not the user's", async ({ skip }) => {
  skip(spawnSync('git', ['--version']).status !== 0, 'git not found on PATH')
  const project = createTempDir()
  await createLocksmith(join(project, 'data')).acquire('k')
  writeFileSync(join(project, 'data/users.db'), '')
  // Without HOME and GIT_DIR, Git applies none of the developer's ignore rules, and uses no other repository.
  const options = { cwd: project, env: { PATH: process.env.PATH }, encoding: 'utf8' } as const
  execFileSync('git', ['init', '--quiet'], options)
  expect(execFileSync('git', ['status', '--porcelain', '-uall'], options)).toBe('?? data/users.db\n')
})

test('removes the parents of a directory that it cannot create', async () => {
  const parent = createTempDir()
  const error = await getRejection(createLocksmith(join(parent, 'full/stack', 'x'.repeat(300))).acquire('k'))
  expect(error.message).toContain('the path is too long')
  expect(readdirSync(parent)).toEqual([])
})

describe('a URL that', () => {
  test('names a file is rejected, with a pointer to lockNameForPath', async () => {
    const file = join(createTempDir(), 'config.json')
    writeFileSync(file, '')
    expect((await getRejection(createLocksmith(file).acquire('k'))).message).toMatch(/is a file.*lockNameForPath/)
  })

  test('ends in .lock causes a warning before the directory is created, and none once it is in use', async () => {
    const parent = createTempDir()
    const [dir, renamed] = [join(parent, 'config.json.lock'), join(parent, 'existing.lock')]
    const warnings: unknown[] = []
    const spy = vi.spyOn(process, 'emitWarning').mockImplementation((message) => void warnings.push([message, existsSync(dir)]))
    onTestFinished(() => spy.mockRestore())
    await createLocksmith(dir).using('k', () => {})
    symlinkSync(dir, renamed)
    await createLocksmith(renamed).using('k', () => {})
    expect(warnings).toEqual([[expect.stringMatching(/config\.json\.lock.*lockNameForPath/), false]])
  })
})

describe.skipIf(process.platform === 'win32')('permissions', () => {
  function createWritableDir(mode = 0o777): string {
    const dir = createTempDir()
    // On macOS, a directory inherits the group of its parent, and only a member of that group may set the setgid bit.
    chownSync(dir, -1, process.getgid?.() ?? -1)
    chmodSync(dir, mode)
    return dir
  }

  test.each([
    ['700', '600'],
    ['755', '644'],
    ['2770', '660'],
    ['1777', '666'],
  ])('a directory with mode %s gives all files mode %s', async (dirMode, fileMode) => {
    const dir = createWritableDir(Number.parseInt(dirMode, 8))
    await createLocksmith(dir).acquire('k')
    expect(new Set(readdirSync(dir).map((name) => getMode(join(dir, name))))).toEqual(new Set([fileMode]))
  })

  test('a directory that is created in a sticky directory is not opened to other users', async () => {
    const parent = createWritableDir(0o1777)
    mkdirSync(join(parent, 'plain'))
    await createLocksmith(join(parent, 'locks')).acquire('k')
    expect(getMode(join(parent, 'locks'))).toBe(getMode(join(parent, 'plain')))
  })

  test.each([symlinkSync, linkSync])('are not changed through a link (%#)', (link) => {
    const [dir, target] = [createWritableDir(), join(createTempDir(), 'private')]
    writeFileSync(target, '', { mode: 0o600 })
    link(target, join(dir, 'locks.db-wal'))
    extendPermissions(dir, join(dir, 'locks.db-wal'))
    expect(getMode(target)).toBe('600')
  })

  test("of the user's files are not changed", async () => {
    const dir = createWritableDir()
    for (const name of ['app.sock', 'data']) writeFileSync(join(dir, name), '', { mode: 0o600 })
    await createLocksmith(dir).acquire('k')
    expect(['app.sock', 'data'].map((name) => getMode(join(dir, name)))).toEqual(['600', '600'])
  })

  test('a symbolic link in place of the database is rejected', async () => {
    const [dir, elsewhere] = [createWritableDir(), createTempDir()]
    symlinkSync(join(elsewhere, 'target'), join(dir, 'locks.db'))
    expect((await getRejection(createLocksmith(dir).acquire('k'))).message).toContain('locks.db is not a regular file')
    expect(readdirSync(elsewhere)).toEqual([])
  })
})
