import { expect, test } from 'vitest'
import { appendNestedWait, encodeClaimInfo } from '../../../../src/locks/lock-info.js'
import { GraphReader, SAMPLE_SIZE } from '../../../../src/locksmith/diagnostics/graph-reader.js'
import type { WaiterRecord } from '../../../../src/store/store.js'

test('reads a lock with nested waiters in every search, and the other locks in turn', async () => {
  const info = appendNestedWait(encodeClaimInfo({ host: 'host', pid: 1, label: undefined }), {
    sinceMs: 0,
    heldLocks: [{ name: 'outer', id: 'holder' }],
  })
  const waiter: WaiterRecord = {
    name: 'linked',
    id: 's.1',
    mode: 'exclusive',
    permits: 1,
    limit: 1,
    info,
    ageMs: 0,
    priority: 0,
    position: 1,
  }
  const reader = new GraphReader(async (name) => ({ held: [], pending: name === 'linked' ? [waiter] : [] }))
  const others = Array.from({ length: 2 * SAMPLE_SIZE - 1 }, (_, i) => `other ${i}`)

  const seen = new Set<string>()
  for (let search = 0; search < 3; search++) {
    const names = [...(await reader.read(['linked', ...others], new Set())).keys()]
    expect(names).toEqual(expect.arrayContaining(['linked', 'outer']))
    expect(names.length).toBeLessThanOrEqual(SAMPLE_SIZE + 2)
    for (const name of names) seen.add(name)
  }
  expect(seen).toEqual(new Set(['linked', 'outer', ...others]))
})
