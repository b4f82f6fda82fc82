import { expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'

const CALLS = {
  write: (locksmith, fn) => locksmith.readWriteLock('k').write.using(fn),
  read: (locksmith, fn) => locksmith.readWriteLock('k').read.using(fn),
  'two permits': (locksmith, fn) => locksmith.semaphore('k', 2).using({ permits: 2 }, fn),
  'one permit': (locksmith, fn) => locksmith.semaphore('k', 2).using(fn),
  once: (locksmith, fn) => locksmith.once('k', fn),
  lead: (locksmith, fn) => locksmith.lead('k', fn),
  'a Web Lock': (locksmith, fn) => locksmith.locks.request('k', fn),
} satisfies Record<string, (locksmith: Locksmith, fn: () => Promise<void>) => Promise<void>>

test.each([
  ['read', 'write', 'set reentrant: true'],
  ['one permit', 'two permits', 'set reentrant: true'],
  ['write', 'read', 'release it first'],
  ['two permits', 'one permit', 'release it first'],
  ['once', 'write', 'use another name'],
  ['lead', 'write', 'use another name'],
  ['a Web Lock', 'write', 'use another name'],
] as const)('%s inside %s is told to %s', async (inner, outer, advice) => {
  await using locksmith = createLocksmith({ store: new MemoryStore(), waitMs: 0 })
  await expect(CALLS[outer](locksmith, () => CALLS[inner](locksmith, async () => {}))).rejects.toThrow(advice)
})
