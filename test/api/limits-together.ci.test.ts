import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import type { HeldLock, Locksmith } from '../../src/index.js'
import { describeEachStore } from '../support/stores.js'

/** The manual states each limit for one call. These tests reach it in many calls at once, in processes that also hold an ordinary lock. */

const RESULT_COUNT = 100
const RESULT_BYTES = 1_048_000
const LOCK_COUNT = 10_000
const METADATA_BYTES = 4_096
const HOUR_MS = 3_600_000
const HANG_TIMEOUT = { timeout: 300_000 }

const createNames = (prefix: string, count: number) => Array.from({ length: count }, (_, index) => `${prefix}${index}`)

/** Returns text that a server cannot compress. */
function createText(length: number): string {
  return createHash('shake256', { outputLength: length }).digest('base64').slice(0, length)
}

async function expectStillHeld(lock: HeldLock): Promise<void> {
  expect(lock.signal.reason).toBeUndefined()
  expect(await lock.release()).toMatchObject({ released: true })
}

describeEachStore((store) => {
  test('100 results near 1 MiB are stored at once and read at once, and other locks stay held', HANG_TIMEOUT, async () => {
    const [writer, reader] = [store.create(), store.create()]
    const unrelated = [await writer.acquire('of the writer'), await reader.acquire('of the reader')]
    const text = createText(RESULT_BYTES)
    const names = createNames('report:', RESULT_COUNT)
    /** Compares each result here, because a failed assertion would print all of them. */
    const findWrongResults = async (locksmith: Locksmith, job: (name: string) => string) => {
      const isRight = async (name: string) => (await locksmith.once(name, { keepMs: HOUR_MS }, () => job(name))) === name + text
      const verdicts = await Promise.all(names.map(isRight))
      return names.filter((_, index) => !verdicts[index])
    }

    expect(await findWrongResults(writer, (name) => name + text)).toEqual([])
    expect(await findWrongResults(reader, () => 'ran again')).toEqual([])

    for (const lock of unrelated) await expectStillHeld(lock)
  })

  test('query() lists 10,000 locks with the largest metadata, and other locks stay held', HANG_TIMEOUT, async () => {
    const [holder, monitor] = [store.create(), store.create()]
    const unrelated = [await holder.acquire('of the holder'), await monitor.acquire('of the monitor')]
    const metadata = { text: createText(METADATA_BYTES - JSON.stringify({ text: '' }).length) }
    const names = createNames('order:', LOCK_COUNT)
    // With an owner, the locks need neither their handles nor a release at the end.
    await Promise.all(names.map((name) => holder.acquire(name, { metadata, owner: 'import', ttlMs: HOUR_MS })))

    const { held } = await monitor.query({ prefix: 'order:' })

    const complete = held.filter((entry) => entry.metadata?.text === metadata.text)
    expect(complete.map(({ name }) => name).sort()).toEqual(names.sort())
    for (const lock of unrelated) await expectStillHeld(lock)
  })
})
