import { appendFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { DatabaseMutex, getClaimant, MUTEX_FILE } from '../../../src/store/sqlite/database/database-mutex.js'
import { createTempDir } from '../../support/file/temp-dir.js'

let dir: string
beforeEach(() => {
  dir = createTempDir()
})

function open(id: string): DatabaseMutex {
  const mutex = new DatabaseMutex(dir, id, true)
  onTestFinished(() => mutex.close())
  return mutex
}

const getLogBytes = () => statSync(join(dir, MUTEX_FILE)).size

test('has one owner at a time, and keeps its file small', () => {
  const mutexes = [open('a'), open('b')] as const
  for (let round = 0; round < 500; round++) {
    const [first, second] = round % 3 === 0 ? mutexes : [mutexes[1], mutexes[0]]
    expect([first.tryLock(), second.tryLock(), second.tryLock()]).toEqual([true, false, false])
    first.unlock()
    expect(getLogBytes()).toBeLessThan(4_096)
  }
})

test('does not grow while a process retries', () => {
  const [owner, other] = [open('a'), open('b')]
  owner.tryLock()
  const bytes = getLogBytes()
  for (let attempt = 0; attempt < 10; attempt++) expect(other.tryLock()).toBe(false)
  expect(getLogBytes()).toBe(bytes)
})

test('lets only one process take over from an owner, and none after its release', () => {
  const [owner, first, second] = [open('a'), open('b'), open('c')]
  owner.tryLock()
  const claim = first.readOwner()
  expect([first.tryTakeOver(claim), second.tryTakeOver(claim)]).toEqual([true, false])
  first.unlock()
  owner.tryLock()
  expect(second.tryTakeOver(claim)).toBe(false)
  expect(getClaimant(second.readOwner())).toBe('a')
})

test('ignores damaged records, however long the log is', () => {
  const [first, second] = [open('a'), open('b')]
  appendFileSync(join(dir, MUTEX_FILE), `${'\0'.repeat(20_000)}[>../x 1][>c 1`)
  expect([first.tryLock(), second.tryLock()]).toEqual([true, false])
})
