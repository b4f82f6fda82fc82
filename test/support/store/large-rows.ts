/** Many large rows at once. A message with all of them would time out on a slow link or a busy server, and so would each retry. */

import { expect, test } from 'vitest'
import type { LocksmithOptions } from '../../../src/index.js'
import { useLocksmiths } from '../locksmiths.js'
import { TcpProxy } from '../servers/tcp-proxy.js'

const ROW_COUNT = 20
const RESULT = 'x'.repeat(1_000_000)
const KEEP = { keepMs: 3_600_000 }

/** @param connect returns the options of a locksmith that uses this URL */
export function testLargeRows(client: string, target: { url: string }, maxBytes: number, connect: (url: string) => LocksmithOptions): void {
  const create = useLocksmiths()

  test(`with ${client}, large rows are written, read and listed in messages of limited size`, async () => {
    const url = new URL(target.url)
    const proxy = await TcpProxy.start(Number(url.port))
    url.port = `${proxy.port}`
    const options = { ...connect(url.href), prefix: `${client}:` }
    await using writer = create(options)
    await using reader = create(options)
    const names = Array.from({ length: ROW_COUNT }, (_, index) => `report:${10 + index}`)

    await Promise.all(names.map((name) => writer.once(name, KEEP, () => name + RESULT)))
    const results = await Promise.all(names.map((name) => reader.once(name, KEEP, () => 'ran again')))
    expect(names.filter((name, index) => results[index] !== name + RESULT)).toEqual([])

    // A held lock keeps its result, so the listing has large rows with small ones in between.
    const heldNames = names.flatMap((name) => [name, `${name}:small`])
    await Promise.all(heldNames.map((name) => writer.acquire(name, { owner: 'run', ttlMs: 600_000 })))
    expect((await reader.query()).held.map(({ name }) => name)).toEqual(heldNames)
    const lookups = await Promise.all(heldNames.map((name) => reader.query({ name })))
    expect(lookups.map(({ held }) => held[0]?.name)).toEqual(heldNames)

    expect(proxy.longestMessageBytes).toBeLessThan(maxBytes)
  })
}
