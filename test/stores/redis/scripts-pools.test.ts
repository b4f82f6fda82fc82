import { expect, test } from 'vitest'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'

/** Requests for pools that are repeated or reordered, and the slots of processes. */

const redis = useRedis()
const call = createScriptRunner(redis)
const acquire = (id: string, ttlMs = 60_000) => acquireOperation(id, { mode: 'c', limit: 1_000, permits: 10, ttlMs })
const pool = (id: string, { receipt = '', refund = '', info = 'web', remainingMs = 60_000 } = {}) =>
  `M ${id} 600 ${remainingMs} ${receipt} ${refund} ["*"]\n${info}`
const readField = (field: string): Promise<string> => redis.command('HGET', STATE_KEY, field)

const [MOVE, REFUND] = [pool('h.1', { receipt: 'a-1' }), pool('h.1', { receipt: 'a-1', refund: '4' })]

test.each([
  ['is repeated', [MOVE, MOVE, REFUND, REFUND]],
  ['overtakes its move', [REFUND, MOVE, REFUND]],
  ['expects its pool at another time', [MOVE, pool('h.1', { receipt: 'a-1', refund: '4', remainingMs: 1 })]],
])('a refund that %s counts once', async (_, operations) => {
  const replies = await call(acquire('h.1'), acquire('h.10'), pool('h.10', { receipt: 'a-10' }), ...operations)
  expect(replies.slice(3)).toEqual(operations.map(() => '1'))
  const records: string[] = await redis.command('HVALS', STATE_KEY)
  expect([await readField('used'), records.filter((record) => /^c\d/.test(record))]).toEqual([
    '16',
    [expect.stringMatching(/^c16 .* \["\*",";a16,a-10"\]$/)],
  ])
})

test('a refund also frees the permits of expired holders', async () => {
  await call(acquire('h.1'), MOVE, acquire('expired.1'))
  await redis.command('HSET', STATE_KEY, 'ends', '1', 'expired.1', (await readField('expired.1')).replace(/ \d+/, ' 1'))
  await call(REFUND)
  expect([await readField('used'), await readField('expired.1')]).toEqual(['6', null])
})

test('a later pool extends the slot of its process, and changes no other', async () => {
  await call(...['one', 'two', 'three'].flatMap((info) => [acquire(`${info}.1`), pool(`${info}.1`, { info })]))
  const [first, second, ...rest] = (await readField('slots')).split('\n')
  await call(acquire('two.2', 120_000), pool('two.2', { info: 'two' }))
  const slots = (await readField('slots')).split('\n')
  expect(slots).toEqual([first, expect.stringMatching(/^b\d{16} two$/), ...rest])
  expect(Number(slots[1]?.slice(1, 17))).toBeGreaterThan(Number(second?.slice(1, 17)))
})

test('a new process takes a slot whose pools have expired', async () => {
  await call(...['one', 'two', 'three'].flatMap((info) => [acquire(`${info}.1`), pool(`${info}.1`, { info })]))
  await redis.command('HSET', STATE_KEY, 'slots', (await readField('slots')).replace(/b\d+/, `b${'1'.padStart(16, '0')}`))
  await call(acquire('four.1'), pool('four.1', { info: 'four' }))
  expect((await readField('slots')).replaceAll(/\d/g, '')).toBe('a one\nb four\nc three\n')
})

test('a forced release counts each share of a pool, and no share that is absent', async () => {
  await call(...['one', 'two', 'three'].flatMap((info) => [acquire(`${info}.1`), pool(`${info}.1`, { info })]))
  const fields: string[] = await redis.command('HKEYS', STATE_KEY)
  const poolId = fields.find((field) => field.startsWith('pool.'))
  expect(await call(`F ${poolId}.b`, `F ${poolId}.b`, 'F')).toEqual(['1', '0', '2'])
})
