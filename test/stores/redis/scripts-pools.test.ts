import { expect, test } from 'vitest'
import { useRedis } from '../../support/servers/redis.js'
import { acquireOperation, createScriptRunner, STATE_KEY } from '../../support/store/scripts.js'

/** Requests for pools that are repeated or reordered, and the slots of processes. */

const redis = useRedis()
const call = createScriptRunner(redis)
const acquire = (id: string) => acquireOperation(id, { mode: 'c', limit: 1_000, permits: 10 })
const pool = (id: string, { receipt = '', refund = '', info = 'web', remainingMs = 60_000 } = {}) =>
  `M ${id} 600 ${remainingMs} ${receipt} ${refund} ["*"]\n${info}`
const readField = (field: string): Promise<string> => redis.command('HGET', STATE_KEY, field)

const [MOVE, REFUND] = [pool('h.1', { receipt: 'a-1' }), pool('h.1', { receipt: 'a-1', refund: '4' })]

test.each([
  ['is repeated', [MOVE, MOVE, REFUND, REFUND]],
  ['overtakes its move', [REFUND, MOVE, REFUND]],
  ['expects its pool at another time', [MOVE, pool('h.1', { receipt: 'a-1', refund: '4', remainingMs: 1 })]],
])('a refund that %s counts once', async (_, operations) => {
  await call(acquire('h.1'), acquire('h.10'), pool('h.10', { receipt: 'a-10' }), ...operations)
  const records: string[] = await redis.command('HVALS', STATE_KEY)
  expect([await readField('used'), records.filter((record) => /^c\d/.test(record))]).toEqual([
    '16',
    [expect.stringMatching(/^c16 .* \["\*",";a16,a-10"\]$/)],
  ])
})

test('a new process takes a slot whose pools have expired', async () => {
  await call(...['one', 'two', 'three'].flatMap((info) => [acquire(`${info}.1`), pool(`${info}.1`, { info })]))
  await redis.command('HSET', STATE_KEY, 'slots', (await readField('slots')).replace(/b\d+/, `b${'1'.padStart(16, '0')}`))
  await call(acquire('four.1'), pool('four.1', { info: 'four' }))
  expect((await readField('slots')).replaceAll(/\d/g, '')).toBe('a one\nb four\nc three\n')
})
