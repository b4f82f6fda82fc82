import { expect, test } from 'vitest'
import { formatDetails, formatLockTable } from '../../../../src/cli/commands/list.js'
import type { LockInfo } from '../../../../src/index.js'
import { addWaitingRuns } from '../../../../src/locks/run-summary.js'
import { getTurnName } from '../../../../src/locks/turns.js'

const ENTRY = { name: 'cart', mode: 'exclusive', permits: 1, limit: 1, clientId: 'one', host: 'web', pid: 1 } as const
const holder = (owner: string): LockInfo => ({ ...ENTRY, owner, heldMs: 61_000, expiresInMs: 599_000, fencingToken: 1798673909081888 })
const waiter = (fields: Partial<LockInfo>): LockInfo => ({ ...ENTRY, position: 1, waitingMs: 1_000, ...fields })
const turn = (owner: string, heldMs = 1_000, lock = 'cart'): LockInfo => ({
  ...ENTRY,
  name: getTurnName(lock, owner),
  heldMs,
  metadata: { lock, owner },
})

test.each<[string, LockInfo[], LockInfo[], string[]]>([
  [
    'each run with its own age, oldest first',
    [waiter({ owner: 'a', claims: 3 })],
    [turn('c', 2_000), turn('a', 4_000), turn('b', 3_000)],
    ['waits 1|owner a|4s', 'waits|owner b|3s', 'waits|owner c|2s'],
  ],
  ['a run that the queue does not count yet', [waiter({ owner: 'a' })], [turn('b')], ['waits 1|owner a|1s', 'waits|owner b|1s']],
  [
    'requests without a turn under their process',
    [waiter({ owner: 'a', claims: 3 })],
    [],
    ['waits 1|owner a|1s', 'waits|2 more requests by web:1'],
  ],
  ['a run behind ordinary requests', [waiter({ claims: 3 })], [turn('b')], ['waits 1 (2 requests)|web:1|1s', 'waits|owner b|1s']],
  [
    'each run once if a process has several entries',
    [waiter({ owner: 'a' }), waiter({ owner: 'b', position: 2, claims: 2 })],
    [turn('a'), turn('b'), turn('c')],
    ['waits 1|owner a|1s', 'waits 2|owner b|1s', 'waits|owner c|1s'],
  ],
  [
    'the further requests of an entry that is not the last of its process',
    [waiter({ owner: 'a', claims: 3 }), waiter({ owner: 'b', position: 2 })],
    [],
    ['waits 1|owner a|1s', 'waits 2|owner b|1s', 'waits|2 more requests by web:1'],
  ],
  [
    'no run that holds the lock, or waits elsewhere',
    [waiter({ owner: 'a' })],
    [turn('holder'), turn('b', 1_000, 'stock'), { ...turn('c'), clientId: 'two' }],
    ['waits 1|owner a|1s'],
  ],
])('the details list %s', async (_, pending, turns, expected) => {
  const [group] = await addWaitingRuns([{ name: 'cart', held: [holder('holder')], pending }], turns)
  const lines = formatDetails(group!, { isTTY: false, columns: 200 }).slice(3)
  expect(lines.map((line) => line.replace(', requested by web:1', '').split(/ {2,}/, 3).join('|'))).toEqual(expected)
})

test.each(['run-42', '0198c5f2-7b1e-7c3a-9d4f-2a6b8e0c1d35'])('the owner %s is whole in a terminal of 80 columns', (owner) => {
  const group = { name: 'tenant:8841:cart:'.repeat(3), held: [holder(owner)], pending: [waiter({ owner })] }
  const terminal = { isTTY: false, columns: 79 }
  const [list, details] = [formatLockTable([group], terminal).flat(), formatDetails(group, terminal)]
  const countOwners = (lines: string[]) => lines.filter((line) => line.includes(`owner ${owner}`)).length
  expect([countOwners(list), countOwners(details.slice(1))]).toEqual([1, 2])
  expect(details.join('\n')).toContain('1798673909081888')
  for (const line of [...list, ...details.slice(1)]) expect(line.length).toBeLessThanOrEqual(79)
})
