/** What the commands do with the names of a rate limiter and of its locks. `test/api/rate-limit` has the cases for every store. */

import { expect, test } from 'vitest'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { PATIENT_COMPLETION } from './patient-completion.js'

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)
const { call, start } = useCli(redis)
const getStore = () => `Redis 127.0.0.1:${redis.port}, prefix "__halocksmith:"`
const getOutput = async (...args: string[]) => (await call(...args)).out

async function useLimiter(name: string) {
  const limiter = createRateLimiter(createTestLocksmith(), name, { windowMs: 3_600_000, maxCalls: 5, maxWeight: 9_000 })
  await limiter.using({ weight: 4_000 }, () => {})
  return limiter
}

test('show finds a limiter without a scan, and keeps the entries of its JSON', async () => {
  await useLimiter('llm')
  const { result, calls } = await redis.countCommands(() => getOutput('show', '--json', 'llm'))
  expect(JSON.parse(result)).toMatchObject({ held: [], pending: [], rateLimiter: { name: 'llm', calls: 1, weight: 4_000 } })
  expect(calls.scan).toBeUndefined()
})

test("the name of a limiter's lock, and a prefix of only some of them, select locks", async () => {
  await useLimiter('llm')
  const [details, some, all] = await Promise.all([getOutput('show', 'llm:calls'), getOutput('ls', 'llm:c'), getOutput('top', 'llm:')])
  expect(details).toMatch(/^llm:calls.*\nSTATE.*\nholds +owner rate-limit, acquired by .*\n.*: halocksmith show --url \S+ llm\n$/)
  expect(some).toMatch(/^NAME.*\nllm:calls .*1 of 5 permits.*\n$/)
  expect(all).toMatch(/^NAME.*\nllm +1 of 5 calls, 4,000 of 9,000 weight\n$/)
})

test("show accepts a name that is too long to be a limiter's", async () => {
  expect(await call('show', 'x'.repeat(512))).toMatchObject({ code: 0, err: '' })
})

test("release says that it resets a quota, and changes nothing by the limiter's name", async () => {
  await useLimiter('llm')
  expect(await getOutput('release', '--yes', 'llm')).toBe(
    `llm is not held in ${getStore()}. To reset the rate limiter of that name: halocksmith reset --url ${redis.url} llm\n`,
  )
  expect(await getOutput('release', '--yes', 'llm:calls')).toBe('released llm:calls: this resets the used quota of rate limiter "llm"\n')
  expect(await getOutput('show', 'llm')).toMatch(/^llm: 4,000 of 9,000 weight\n/)
})

test('release says that the pause of the other quota remains, and reset ends it', async () => {
  const limiter = await useLimiter('llm')
  await limiter.pause(600_000)
  expect(await getOutput('show', 'llm')).toMatch(
    /^llm: 1 of 5 calls, 4,000 of 9,000 weight, paused for .*\nPROCESS.* PAUSE\n.* until .*\n$/,
  )
  expect(await getOutput('release', '--yes', 'llm:calls')).toMatch(
    / and ends the pause .*\nAnother pause .*: halocksmith reset --url \S+ llm\n$/,
  )
  await call('reset', '--yes', 'llm')
  expect(await limiter.status()).toEqual({ calls: 0, weight: 0, waiting: 0, retryAfterMs: 0 })
})

test("reset needs a confirmation, and does not release an application's own lock", async () => {
  await createTestLocksmith().acquire('mail:calls')
  expect(await call('reset', 'mail')).toMatchObject({ code: 64, err: expect.stringContaining('--yes') })
  expect(await call('reset', '--yes', 'mail')).toMatchObject({
    code: 0,
    out: `no rate limiter named "mail" has used quota or a pause in ${getStore()}\n`,
  })
  expect((await createTestLocksmith().query({ name: 'mail:calls' })).held).toHaveLength(1)
})

test.each([
  ['show', 'll', ['llm', 'llm:calls', 'llm:weight']],
  ['show', 'llm:c', ['llm:calls']],
  ['reset', '', ['llm']],
  ['release', 'll', ['llm:calls', 'llm:weight']],
])('completion of %s %j offers %j', async (command, word, names) => {
  await useLimiter('llm')
  const { out } = await start(['__names', 'zsh'], { env: PATIENT_COMPLETION, input: `halocksmith\0${command}\0${word}\0` }).exited
  expect(out.split('\0').slice(0, -1)).toEqual(names)
})
