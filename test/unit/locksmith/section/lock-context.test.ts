import { AsyncResource } from 'node:async_hooks'
import { setImmediate as nextTick } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { SingleHeldLock } from '../../../../src/locks/held-lock.js'
import { claimWithHeldLocks, getEnclosingLocks, runWithHeldLocks } from '../../../../src/locksmith/section/lock-context.js'
import { captureContext } from '../../../../src/util/async/context.js'
import { heapUsedAfterGc } from '../../../support/util/leaks.js'

/** The lock context: the locks that enclosing sections hold in the current async context. */

interface Lock {
  name: string
  state: 'held' | 'released'
}

const runWithLock = <T>(lock: Lock, work: () => T): T => runWithHeldLocks([lock as SingleHeldLock], ({ name }) => `id of ${name}`, work)
const names = (context?: AsyncResource) => getEnclosingLocks(context).map(({ name }) => name)

test('lists enclosing locks innermost first and omits released ones, also in a captured context', async () => {
  const [a, b]: Lock[] = ['a', 'b'].map((name) => ({ name, state: 'held' })) as [Lock, Lock]
  const captured = await runWithLock(a as Lock, async () => {
    await nextTick()
    return runWithLock(b as Lock, () => {
      expect(names()).toEqual(['b', 'a'])
      return new AsyncResource('test')
    })
  })
  expect([names(), names(captured)]).toEqual([[], ['b', 'a']])
  Object.assign(b as Lock, { state: 'released' })
  expect(names(captured)).toEqual(['a'])
})

test('does not retain released locks when each section starts inside the previous one', async () => {
  const lockRefs: WeakRef<Lock>[] = []
  let last: Lock | undefined
  let context: AsyncResource | undefined
  for (let i = 0; i < 100; i++) {
    const lock: Lock = { name: `${i}`, state: 'held' }
    lockRefs.push(new WeakRef(lock))
    const begin = (): AsyncResource => runWithLock(lock, () => new AsyncResource('test'))
    context = context === undefined ? begin() : context.runInAsyncScope(begin)
    if (last !== undefined) last.state = 'released'
    last = lock
    await nextTick()
  }
  heapUsedAfterGc()
  expect(names(context)).toEqual(['99'])
  expect(lockRefs.filter((lock) => lock.deref() !== undefined).length).toBeLessThan(5)
})

test('omits the locks of a reentrant section whose locksmith does not detect deadlocks', () => {
  const inner = () => runWithLock({ name: 'b', state: 'held' }, names)
  expect(runWithHeldLocks([{ name: 'a', state: 'held' } as SingleHeldLock], undefined, inner)).toEqual(['b'])
})

test('the earlier names of a list enclose a claim only until it settles', async () => {
  const earlier = [{ name: 'a', state: 'held' } as SingleHeldLock]
  const claim = async () => ({ enclosing: getEnclosingLocks(), context: captureContext() })
  const { enclosing, context } = await claimWithHeldLocks(earlier, () => 'id', claim)
  earlier.push({ name: 'granted', state: 'held' } as SingleHeldLock)
  expect(enclosing).toEqual([{ name: 'a', id: 'id' }])
  expect(getEnclosingLocks(context)).toEqual([])
})
