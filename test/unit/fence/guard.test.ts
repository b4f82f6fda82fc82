import { afterAll, beforeEach, describe, expect, test } from 'vitest'
import { guard } from '../../../src/fence/index.js'
import { createLocksmith, type HeldLock, isLockError } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { findRequestId, withRequestId } from '../../support/store/guard-replies.js'

/** The statements that `guard()` sends and the arguments that it rejects. Other tests cover a real server. */

const guardRow = (name: string) => ({ table: '"public"."locks"', key: name })
const locksmith = createLocksmith({ store: Object.assign(new MemoryStore(), { guardRow }) })
afterAll(() => locksmith.close())

const sent: [text: string, values: unknown[]][] = []
let getRows: (text: string) => object[]
/** Mimics a `pg` client. */
const transaction = {
  query: async (text: string, values: unknown[]) => {
    sent.push([text, values])
    return { rows: withRequestId(getRows(text), findRequestId(text, values)) }
  },
}
const row = { xid: '7', isolation: 'read committed' }
const REQUEST_ID = expect.stringMatching(/^guard-/)
beforeEach(() => {
  sent.length = 0
  getRows = () => [row]
})

let count = 0
const uniqueName = () => `name${count++}`

test('checks the row in one statement, with the name and token as parameters', async () => {
  await using lock = await locksmith.acquire(uniqueName())
  await guard(lock, transaction)
  expect(sent).toEqual([
    [expect.stringMatching(/ FROM "public"\."locks" .* ORDER BY name FOR SHARE\)/), [lock.name, `${lock.fencingToken}`, REQUEST_ID]],
  ])
  expect(sent[0]![0]).not.toContain(lock.name)
})

test.each(['isSealed', 'isTransferred'])('refuses the lock of an earlier copy of the package, which lacks %s', async (member) => {
  await using lock = await locksmith.acquire(uniqueName())
  const GUARDED = Symbol.for('halocksmith.guarded')
  const earlier = { [GUARDED]: () => ({ ...Reflect.get(lock, GUARDED).call(lock), [member]: undefined }) } as unknown as HeldLock
  await expect(guard(earlier, transaction)).rejects.toMatchObject({
    code: 'LOCK_OPTION',
    message: expect.stringContaining('3.5.3 or later'),
  })
  expect(sent).toEqual([])
})

test('checks every name of a multi-name lock against its own token', async () => {
  const names = [uniqueName(), uniqueName()]
  await using lock = await locksmith.acquire(names)
  getRows = () => [row, row]
  await guard(lock, transaction)
  const [first, , second] = sent[0]![1].slice(1)
  expect(sent).toEqual([[expect.any(String), [names[0], first, names[1], second, REQUEST_ID]]])
  // The largest token must not be used for every name: it could exceed the token of a later holder.
  expect([Number(first) < lock.fencingToken, second]).toEqual([true, `${lock.fencingToken}`])
  getRows = () => [row]
  await expect(guard(lock, transaction)).rejects.toMatchObject({ code: 'LOCK_LOST', key: lock.name })
})

test('accepts a reentrant lock that is shared with the enclosing section', async () => {
  const [name, other] = [uniqueName(), uniqueName()]
  await locksmith.using(name, { reentrant: true }, async () => {
    const inner = await locksmith.acquire(name, { reentrant: true })
    await guard(inner, transaction)
    const both = await locksmith.acquire([name, other], { reentrant: true })
    getRows = () => [row, row]
    await guard(both, transaction)
    expect(sent.map(([, values]) => values.length)).toEqual([3, 5])
    for (const lock of [both, inner]) {
      await lock.release()
      await expect(guard(lock, transaction)).rejects.toMatchObject({ code: 'LOCK_LOST' })
    }
  })
})

describe('rejects without sending a statement', () => {
  const expectRejected = async (lock: unknown, expected: object): Promise<void> => {
    await expect(guard(lock as HeldLock, transaction)).rejects.toMatchObject(expected)
    expect(sent).toEqual([])
  }

  test('a released lock', async () => {
    const lock = await locksmith.acquire(uniqueName())
    await lock.release()
    await expectRejected(lock, { code: 'LOCK_LOST', key: lock.name })
  })

  test('a lost lock', async () => {
    const lock = await locksmith.acquire(uniqueName())
    const lost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve))
    await locksmith.forceRelease(lock.name)
    await lost
    await expectRejected(lock, { code: 'LOCK_LOST', key: lock.name })
  })

  test('a semaphore permit, unless the limit is 1', async () => {
    await expectRejected(await locksmith.semaphore(uniqueName(), 2).acquire(), {
      code: 'LOCK_OPTION',
      message: expect.stringContaining('several'),
    })
    await guard(await locksmith.semaphore(uniqueName(), 1).acquire(), transaction)
  })

  test('a lock from another kind of store', async () => {
    const memoryLocksmith = createLocksmith({ store: new MemoryStore() })
    const expected = { code: 'LOCK_OPTION', option: 'lock', message: expect.stringContaining('docs/fencing.md') }
    await expectRejected(await memoryLocksmith.acquire('a'), expected)
    await expectRejected(await memoryLocksmith.acquire(['b', 'c']), expected)
    await memoryLocksmith.close()
  })

  test.each([undefined, null, 7, 'a', {}, { locks: [null] }])('%j, which is not a lock', async (lock) => {
    await expectRejected(lock, { code: 'LOCK_OPTION', option: 'lock' })
  })
})

test.each([undefined, null, 7, 'BEGIN', {}, () => {}])('rejects %j as the transaction', async (value) => {
  await using lock = await locksmith.acquire(uniqueName())
  await expect(guard(lock, value as object)).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'transaction' })
})

test('rejects a client with no open transaction, where the row lock would be released immediately', async () => {
  await using lock = await locksmith.acquire(uniqueName())
  getRows = () => [{ ...row, xid: null }]
  await expect(guard(lock, transaction)).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'transaction' })
  getRows = (text) => [{ ...row, xid: text.includes('FOR SHARE') ? null : '7' }]
  await guard(lock, transaction)
})

test('reads the result by position, because a library may rename columns', async () => {
  await using lock = await locksmith.acquire(uniqueName())
  getRows = () => [{ Xid: null, Isolation: 'read committed' }]
  await expect(guard(lock, transaction)).rejects.toMatchObject({ code: 'LOCK_OPTION', option: 'transaction' })
})

describe.each([1, 2])('rejects with LOCK_UNAVAILABLE if statement %i receives', (position) => {
  test.each<[string, (earlier: object[]) => object[]]>([
    ['no rows', () => []],
    ['the rows of another query', () => [row]],
    ['the rows of an earlier statement of guard()', (earlier) => earlier],
  ])('%s', async (_, getForeignRows) => {
    await using lock = await locksmith.acquire(uniqueName())
    getRows = (text) => [{ ...row, xid: text.includes('FOR SHARE') ? null : '7' }]
    const { rows: earlier } = await transaction.query('', ['guard-0'])
    let statementCount = 0
    const query = async (text: string, values: unknown[]) =>
      ++statementCount === position ? { rows: getForeignRows(earlier) } : transaction.query(text, values)
    const expected = { code: 'LOCK_UNAVAILABLE', key: lock.name, message: expect.stringMatching(/another query.*create a new client/) }
    await expect(guard(lock, { query })).rejects.toMatchObject(expected)
  })
})

describe('a database error', () => {
  const createError = (overrides: object): Error => Object.assign(new Error('could not serialize access'), { code: '40001', ...overrides })
  const conflict = { detail: 'Reason code: Canceled on identification as a pivot, during write.' }
  const cyclicError = new Error('of itself')
  cyclicError.cause = cyclicError

  test.each<[string, Error, boolean]>([
    ['becomes LOCK_LOST if the row was updated concurrently', createError({}), true],
    ['becomes LOCK_LOST if it wraps a concurrent update error', new Error('Failed query', { cause: createError({}) }), true],
    ['is rethrown if it is a conflict with another transaction', createError(conflict), false],
    ['is rethrown if it wraps a conflict with another transaction', new Error('Failed query', { cause: createError(conflict) }), false],
    ['is rethrown if it has another code', createError({ code: '42P01' }), false],
    ['is rethrown if it is its own cause', cyclicError, false],
  ])('%s', async (_, error, isLoss) => {
    await using lock = await locksmith.acquire(uniqueName())
    getRows = () => {
      throw error
    }
    const thrown = await guard(lock, transaction).catch((reason) => reason)
    expect(isLoss ? [isLockError(thrown, 'LOCK_LOST'), thrown.cause] : [thrown]).toEqual(isLoss ? [true, error] : [error])
  })
})
