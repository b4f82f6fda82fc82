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
      test('keeps the order and the context of delayed requests, aborts one at once, and does not delay a long lease of another name', async () => {
        expect(await run('order')).toEqual(['rejected', 'another name', 'loaded', 'with a signal', 'plain', 'long lease'])
      })

    if (store.redis)
      test('publishes the end of an aborted request, and delays neither its successor nor a rate limiter', async () => {
        expect(await run('undelayed')).toEqual(['slow-abort aborted', 'fixed lease', 'limiter'])
      })

    if (store.redis)
      test('close() rejects delayed and new requests at once', async () => {
        expect(await run('close')).toEqual(['LOCK_CLOSED', 'LOCK_CLOSED', 'held'])
      })
  },
  ['network'],
)
