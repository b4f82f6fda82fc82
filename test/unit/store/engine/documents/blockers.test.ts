import { expect, test } from 'vitest'
import { getBlockerNotifications } from '../../../../../src/store/engine/documents/blockers.js'
import { createSharedState, type WaiterEntry } from '../../../../../src/store/engine/rules/lock-state.js'

const createWaiter = (id: string) => ({ claim: { id }, isMonitored: true }) as WaiterEntry
const [a, b, c] = [createWaiter('a.1'), createWaiter('b.1'), createWaiter('c.1')]
const getNotifications = (queue: WaiterEntry[]) =>
  getBlockerNotifications({ holders: [], queue: [a, b, c] }, { ...createSharedState(), queue })

test('tells a waiter whom to monitor after the waiter ahead has left', () => {
  expect(getNotifications([a, c])).toEqual([{ type: 'holders', id: 'c.1', sessions: ['a'] }])
})

test("notifies no waiter of a poll, which replaces a waiter's entry", () => {
  expect(getNotifications([a, { ...b }, c])).toEqual([])
})
