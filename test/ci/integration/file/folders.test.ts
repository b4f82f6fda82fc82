import { existsSync, mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { basename, join, relative } from 'node:path'
import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { createLocksmith } from '../../../../src/index.js'
import { spawnCrew, useFolders } from '../../../support/file/locks.js'
import { tempFolder } from '../../../support/file/sqlite.js'
import { waitersOf } from '../../../support/locksmiths.js'
import type { LockWorker } from '../../../support/processes/lock-worker.js'
import { stopPolling } from '../../../support/processes/polling.js'
import { useWorkers } from '../../../support/processes/processes.js'
import { settles } from '../../../support/util/settles.js'

/** One folder is one set of locks, whatever it is called and however it is written. */

const makeLocksmith = useFolders()
const spawnWorker = useWorkers()

const PROGRAM = new URL('../../../support/file/folders.mjs', import.meta.url)

describe('these names are one lock, and the folder is made where it is missing:', () => {
  /** Ways to write the folder `locks` in `parent`, for a process whose working directory is that. */
  const SPELLINGS: Record<string, (parent: string) => string> = {
    relative: () => 'file:locks',
    'with dots': () => 'file:./x/../locks/',
    absolute: (parent) => `file:${parent}/locks`,
    'with a host': (parent) => `file://localhost${parent}/locks`,
    'as a URL': (parent) => pathToFileURL(join(parent, 'locks')).href,
    'with two slashes': (parent) => `file:${parent}//locks`,
    'by a symbolic link': () => 'file:link/locks',
  }

  test('all spellings', async () => {
    const parent = tempFolder()
    symlinkSync(parent, join(parent, 'link'))
    const locksmiths = Object.entries(SPELLINGS).map(([spelling, urlOf]) => {
      const url = urlOf(parent).replace(/^file:(?!\/)/, `file:${relative(process.cwd(), parent)}/`)
      return { spelling, locksmith: makeLocksmith('', { url }) }
    })
    for (const { locksmith } of locksmiths) {
      const lock = await locksmith.acquire('k')
      const others = await Promise.all(locksmiths.map((other) => other.locksmith.tryAcquire('k')))
      expect(others).toEqual(others.map(() => null))
      await lock.release()
    }
    expect(readdirSync(parent).sort()).toEqual(['link', 'locks'])
  })

  test('a relative one, after the working directory has changed', async () => {
    const parent = tempFolder()
    mkdirSync(join(parent, 'elsewhere'))
    const holder = spawnWorker(PROGRAM, { cwd: parent, url: 'file:locks', thenCwd: join(parent, 'elsewhere') })
    await holder.next('has it')
    expect(readdirSync(join(parent, 'elsewhere'))).toEqual([])
    const locksmith = makeLocksmith(join(parent, 'locks'))
    expect(await locksmith.tryAcquire('k')).toBeNull()
    // Its socket is found as well: whoever waits sees its end.
    await stopPolling()
    const next = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([next, holder.kill()]))
  })
})

describe('a folder may be called', () => {
  const NAMES = {
    'with blanks, commas and quotes': `a b, "c" and 'd'`,
    'with what ends the path of a URL': '#1?mode=memory&x',
    'with what seems to be an escape': '100%, %20',
    'in any language': 'naïve:☕',
    'longer than the name of a socket may be': `${'long'.repeat(50)}/${'path'.repeat(20)}`,
  }

  test.each(Object.entries(NAMES))('%s: processes exclude and wake each other there', async (_, name) => {
    const folder = join(tempFolder(), name)
    const locksmith = makeLocksmith(folder)
    const [other] = (await spawnCrew(folder, 1)) as [LockWorker]
    await other.acquire({ name: 'k', handle: 'mine' })
    expect(existsSync(join(folder, 'locks.db'))).toBe(true)
    expect(await locksmith.tryAcquire('k')).toBeNull()
    await stopPolling()
    const next = locksmith.acquire('k')
    await waitersOf(locksmith, 'k')
    await settles(Promise.all([next, other.release('mine')]))
  })

  test('my app, and be written with an escape behind file:///', async () => {
    const folder = join(tempFolder(), 'my app')
    const escaped = makeLocksmith('', { url: `file://${folder.replace(' ', '%20')}` })
    await escaped.acquire('k')
    expect(await makeLocksmith(folder).tryAcquire('k')).toBeNull()
    expect(basename(folder)).toBe('my app')
    expect(existsSync(folder)).toBe(true)
  })
})

test.each(['file:', 'file://', 'file://server/share', 'file:\0'])('%j is refused, with what to write', (url) => {
  expect(() => createLocksmith({ url })).toThrow(
    expect.objectContaining({ code: 'LOCK_OPTION', message: expect.stringContaining('file:') }),
  )
})
