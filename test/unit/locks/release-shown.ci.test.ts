import { describe, expect, test, vi } from 'vitest'
import { LockOptionError } from '../../../src/errors.js'
import type { LockInfo } from '../../../src/locks/lock-info.js'
import { releaseShown } from '../../../src/locks/release-shown.js'

const HOLDER: LockInfo = { name: 'a', mode: 'shared', permits: 1, limit: 2, clientId: 'client', fencingToken: 7, heldMs: 60_000 }
const SELECT_FIRST = { select: (held: readonly LockInfo[]) => held.slice(0, 1) }

function createOperator(held: readonly LockInfo[]) {
  return { query: async () => ({ held }), forceRelease: vi.fn(async (_name: string, _holders?: readonly LockInfo[]) => 1) }
}

test('a recent grant is released at once only if it has an owner, because it cannot pass to anyone else', async () => {
  const selection = {
    ...SELECT_FIRST,
    onWait() {
      throw new Error('it would wait')
    },
  }
  const recent = { ...HOLDER, heldMs: 0 }
  await expect(releaseShown(createOperator([{ ...recent, owner: 'job' }]), 'a', selection)).resolves.toBe(1)
  await expect(releaseShown(createOperator([recent]), 'a', selection)).rejects.toThrow('it would wait')
})

describe('if the release of the selected holders fails', () => {
  const unsupported = new LockOptionError('holder', HOLDER, 'requires a store whose forceRelease() accepts a holder ID')

  test('because the store can only remove all, it does that if all are selected', async () => {
    const operator = createOperator([HOLDER])
    operator.forceRelease.mockRejectedValueOnce(unsupported)
    expect(await releaseShown(operator, 'a', SELECT_FIRST)).toBe(1)
    expect(operator.forceRelease.mock.calls).toEqual([['a', [HOLDER]], ['a']])
  })

  test.each([
    ['there is another holder', unsupported, [HOLDER, { ...HOLDER, fencingToken: 8 }]],
    ['another argument is invalid', new LockOptionError('holder.name', 'b', 'must match the name of the lock to release'), [HOLDER]],
    ['the store has failed', new Error('no reply'), [HOLDER]],
  ])('and %s, it does not remove all holders instead', async (_, error, held) => {
    const operator = createOperator(held)
    operator.forceRelease.mockRejectedValueOnce(error)
    await expect(releaseShown(operator, 'a', SELECT_FIRST)).rejects.toBe(error)
    expect(operator.forceRelease).toHaveBeenCalledOnce()
  })
})
