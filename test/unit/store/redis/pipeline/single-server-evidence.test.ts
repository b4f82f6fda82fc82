import { beforeEach, expect, test } from 'vitest'
import { ClientError, replyError } from '../../../../../src/store/redis/clients/client.js'
import type { PendingCommand } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'
import { getBatchOperations, ScriptPipelineFixture } from './script-pipeline-fixture.js'

let { clock, client, send } = new ScriptPipelineFixture()
beforeEach(() => {
  ;({ clock, client, send } = new ScriptPipelineFixture())
  client.isSingleServer = false
})

/** The call without a key, and one for each hash tag. */
type Question = readonly PendingCommand[]

const takeQuestion = (): Question => Array.from({ length: 33 }, () => client.take('EVAL'))

/** Answers each call with the name of a server, or with an error. */
async function answer(question: Question = [], getReply: (index: number) => string | Error = () => 'a'): Promise<void> {
  for (const [index, call] of question.entries()) {
    const reply = getReply(index)
    await (typeof reply === 'string' ? call.reply(`halocksmith server ${reply}`) : call.fail(reply))
  }
}

/** Sends one operation for each name, and answers their calls. Resolves to the names in each call, and to the question if one was sent. */
async function sendBurst(...names: string[]): Promise<{ calls: string[]; question: Question | undefined }> {
  for (const name of names) send(name)
  await flushPromises()
  const question = client.pending[0] === 'EVAL' ? takeQuestion() : undefined
  const calls: string[] = []
  while (client.pending.length > 0) {
    const call = client.take('EVALSHA')
    const keys = getBatchOperations(call.args).map(([key]) => key)
    calls.push(keys.join(''))
    await call.reply(['777000', ...keys.map(() => '1')])
  }
  return { calls, question }
}

test('asks nothing while operations have one name', async () => {
  expect(await sendBurst('a', 'a')).toEqual({ calls: ['aa'], question: undefined })
})

test('sends each name separately until all calls of the question have run on one server, and again after a reconnect', async () => {
  for (let connection = 0; connection < 2; connection++) {
    const { calls, question } = await sendBurst('a', 'b', 'a')
    expect([calls, new Set(question?.map(({ args }) => args.slice(2).join())).size]).toEqual([['aa', 'b'], 33])
    expect(await sendBurst('a', 'b')).toEqual({ calls: ['a', 'b'], question: undefined })

    await answer(question)
    expect(await sendBurst('a', 'b')).toEqual({ calls: ['ab'], question: undefined })
    await client.down()
    await client.up()
  }
})

test('ignores an answer from an earlier connection', async () => {
  const { question } = await sendBurst('a', 'b')
  await client.down()
  await client.up()
  await answer(question)
  expect((await sendBurst('a', 'b')).calls).toEqual(['a', 'b'])
})

test.for([
  ['one hash tag is on another server', (index: number) => (index === 32 ? 'b' : 'a')],
  [
    'the call without a key is refused',
    (index: number) => (index === 0 ? replyError("wrong number of arguments for 'EVAL' command") : 'a'),
  ],
] as const)('keeps the names apart, and asks no more, if %s', async ([, getReply]) => {
  await answer((await sendBurst('a', 'b')).question, getReply)
  await clock.advance(3_600_000)
  expect(await sendBurst('a', 'b')).toEqual({ calls: ['a', 'b'], question: undefined })
})

test.for([
  ['invalid request', ['a', 'b']],
  ["NOPERM User app has no permissions to run the 'eval' command", ['ab']],
] as const)('takes the error %j for a final answer', async ([text, calls]) => {
  await answer((await sendBurst('a', 'b')).question, () => replyError(text))
  await clock.advance(3_600_000)
  expect(await sendBurst('a', 'b')).toEqual({ calls, question: undefined })
})

test.for([replyError('LOADING Redis is loading'), replyError('ERR Connection refused'), new ClientError('CONNECTION', 'reset')])(
  'asks again after $message, with a pause that grows',
  async (error) => {
    for (const pauseMs of [250, 500, 1_000]) {
      const { question } = await sendBurst('a', 'b')
      expect(question).toBeDefined()
      await answer(question, (index) => (index === 7 ? error : 'a'))
      await clock.advance(pauseMs - 1)
      expect(await sendBurst('a', 'b')).toEqual({ calls: ['a', 'b'], question: undefined })
      await clock.advance(1)
    }
  },
)

test('after NOSCRIPT, one call of a burst sends the source, and one that fails again sends it too', async () => {
  for (const name of ['a', 'b', 'c']) send(name)
  await flushPromises()
  takeQuestion()
  const noScript = replyError('NOSCRIPT No matching script.')
  await Promise.all([0, 1, 2].map(() => client.take('EVALSHA').fail(noScript)))
  expect(client.pending).toEqual(['EVAL', 'EVALSHA', 'EVALSHA'])

  client.take('EVAL')
  await client.take('EVALSHA').fail(noScript)
  expect(client.pending).toEqual(['EVALSHA', 'EVAL'])
})

test('asks as soon as it finds that the server has no EVALSHA, so that a later burst need not wait for the answer', async () => {
  send('a')
  await flushPromises()
  await client.take('EVALSHA').fail(replyError("ERR unknown command 'EVALSHA'"))
  await flushPromises()
  await answer(takeQuestion())
  await client.take('EVAL').reply(['777000', '1'])

  for (const name of ['a', 'b']) send(name)
  await flushPromises()
  expect(getBatchOperations(client.take('EVAL').args).map(([key]) => key)).toEqual(['a', 'b'])
})
