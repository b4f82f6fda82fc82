import { expect, test } from 'vitest'
import { useWorkers } from '../../support/processes/processes.js'
import { describeEachStore } from '../../support/stores.js'

/** `renewInThread` in a process that is so slow that its thread would start after the first lease has expired. */

const spawnWorker = useWorkers('file')

describeEachStore(
  (store) => {
    const run = async (scenario: string) => (await spawnWorker('slow-start-worker.mjs', { url: store.url, scenario }).next('result')).result

    test('keeps the first lock if its holder blocks the event loop at once', async () => {
      expect(await run('block')).toBe('held')
    })

    if (store.redis)
      test.each([
        ['a restored lock', 'restore'],
        ["a rate limiter's slot", 'limiter'],
      ])('keeps %s in the same way', async (_, scenario) => {
        expect(await run(scenario)).toBe(1)
      })

    if (store.redis)
      test('keeps the order and the context of delayed holders, and does not delay a fixed lease', async () => {
        expect(await run('order')).toEqual(['fixed lease', 'loaded', 'with a signal', 'plain', 'default lease'])
      })

    if (store.redis)
      test('does not delay a rate limiter without slots', async () => {
        expect(await run('turn')).toEqual(['call', 'call', 'call'])
      })

    if (store.redis)
      test('a signal ends the wait at once, and releases the lock', async () => {
        expect(await run('abort')).toEqual(['rejected', 'next holder'])
      })

    if (store.redis)
      test('close() rejects delayed and new requests at once', async () => {
        expect(await run('close')).toEqual(['LOCK_CLOSED', 'LOCK_CLOSED', 'held'])
      })

    if (store.redis)
      test('close() lets delayed holders run during drainMs', async () => {
        expect(await run('drain')).toEqual([5])
      })

    if (store.redis)
      test('close() rejects the holders that are still delayed after drainMs', async () => {
        expect(await run('shortDrain')).toEqual([0, 'LOCK_CLOSED'])
      })
  },
  ['network'],
)
