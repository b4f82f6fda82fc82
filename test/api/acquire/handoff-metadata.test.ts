import { expect, test } from 'vitest'
import type { Locksmith } from '../../../src/index.js'
import { waitForWaiters } from '../../support/locksmiths.js'
import { describeEachStore } from '../../support/stores.js'

/** Other processes see the metadata of the current holder, however it has obtained the lock. */

const toOptions = (user: string | undefined) => (user === undefined ? {} : { metadata: { user } })
const getUser = async (observer: Locksmith) => (await observer.query({ name: 'document' })).held[0]?.metadata?.user

describeEachStore(({ create }) => {
  test('after each local handoff', async () => {
    const [locksmith, observer] = [create({ handOverMs: 60_000 }), create()]
    const users = ['ann', 'bob', 'ann', 'ann', undefined, 'bob']
    const seen = await Promise.all(users.map((user) => locksmith.using('document', toOptions(user), () => getUser(observer))))
    expect(seen).toEqual(users)
  })

  test('after a waiter has taken over the queue position of another', async () => {
    const [locksmith, observer] = [create(), create()]
    const lock = await observer.acquire('document')
    const controller = new AbortController()
    const canceled = locksmith.acquire('document', { ...toOptions('ann'), signal: controller.signal })
    const next = locksmith.using('document', toOptions('bob'), () => getUser(observer))
    await waitForWaiters(observer, 'document', 1)
    const releasing = lock.release()
    controller.abort()
    await Promise.allSettled([canceled, releasing])
    expect(await next).toBe('bob')
  })

  test('waiters with distinct metadata share one position in the queue', async () => {
    const [locksmith, observer] = [create(), create()]
    const lock = await observer.acquire('document')
    const waiting = Array.from({ length: 20 }, (_, i) => locksmith.using('document', toOptions(`${i}`), () => i))
    await waitForWaiters(locksmith, 'document', 20)
    expect((await observer.query({ name: 'document' })).pending).toHaveLength(1)
    await lock.release()
    expect(await Promise.all(waiting)).toHaveLength(20)
  })
})
