import { beforeEach, describe, expect, test } from 'vitest'
import { ClientError, replyError } from '../../../../src/store/redis/clients/client.js'
import { REQUEST_TIMEOUT_MS } from '../../../../src/store/redis/time-limit.js'
import { StoreFailure } from '../../../../src/store/store.js'
import { LINGER_MS } from '../../../../src/util/keep-alive.js'
import { turn } from '../../../support/store/fake-store.js'
import { operationsOf, SCRIPT, Scene } from './exchange-scene.js'

let { clock, client, exchange, send, expectLetGo, answerFirst } = new Scene()
beforeEach(() => {
  ;({ clock, client, exchange, send, expectLetGo, answerFirst } = new Scene())
})

describe('an operation', () => {
  test('travels as a call of the script, of one text for each', async () => {
    const sent = send('p:{a}', 'R s.1 500')
    expect(client.open).toEqual([])
    await turn()
    const call = client.take('EVALSHA')
    expect(call.args).toEqual(['EVALSHA', SCRIPT.sha1, '1', 'p:{a}', 'R s.1 500'])
    await clock.advance(30)
    await call.reply('777999\n1 x')
    expect(sent.answer).toEqual({ fields: ['1', 'x'], sentAtMs: 1_000_000, receivedAtMs: 1_000_030, serverNowMs: 777 })
  })

  test('travels together with all others of the same turn', async () => {
    const all = [send('a', '1'), send('b', '2')]
    await Promise.resolve()
    all.push(send('c', '3'))
    await turn()
    const call = client.take('EVALSHA')
    expect(operationsOf(call.args)).toEqual([
      ['a', '1'],
      ['b', '2'],
      ['c', '3'],
    ])
    expect(client.open).toEqual([])
    await call.reply('777000\n1 a\n2\n3 ')
    expect(all.map(({ answer }) => answer?.fields)).toEqual([['1', 'a'], ['2'], ['3', '']])
  })

  test('does not travel with more than 127 others', async () => {
    for (let i = 0; i < 300; i++) send(`k${i}`)
    await turn()
    const counts = [client.take('EVALSHA'), client.take('EVALSHA'), client.take('EVALSHA')].map(({ args }) => Number(args[2]))
    expect(counts).toEqual([128, 128, 44])
    expect(client.open).toEqual([])
  })
})

describe('very many operations in one turn', () => {
  const COUNT = 10_000
  const answerAll = async () => {
    const calls = client.open.map(() => client.take('EVALSHA'))
    for (const call of calls) {
      // Longer in all than the limit of one.
      await clock.advance(50)
      await call.reply(`777000${'\n1'.repeat(Number(call.args[2]))}`)
    }
    return calls.reduce((sum, { args }) => sum + Number(args[2]), 0)
  }

  test('are sent as room comes, and each has its time from then on', async () => {
    const all = Array.from({ length: COUNT }, (_, i) => send(`k${i}`))
    await turn()
    const counts = [await answerAll(), await answerAll(), await answerAll(), await answerAll()]
    expect(Math.max(...counts)).toBeLessThanOrEqual(4_096)
    expect(counts.reduce((sum, count) => sum + count)).toBe(COUNT)
    expect(all.filter(({ answer }) => answer !== undefined)).toHaveLength(COUNT)
    await expectLetGo()
  })

  test('fail as one does when the server is silent, or gone', async () => {
    const all = Array.from({ length: COUNT }, (_, i) => send(`k${i}`))
    await turn()
    await clock.advance(5_001)
    expect(all.every(({ error }) => error?.kind === 'unreachable')).toBe(true)
    const others = Array.from({ length: COUNT }, (_, i) => send(`k${i}`, 'L s.1'))
    await turn()
    await client.down()
    expect(others.every(({ error }) => error?.kind === 'unreachable')).toBe(true)
    await expectLetGo()
  })

  test('that may be repeated are sent on the next connection, also those that were not sent yet', async () => {
    const all = Array.from({ length: COUNT }, (_, i) => send(`k${i}`, 'R s.1 500'))
    await turn()
    const lost = client.open.map(() => client.take('EVALSHA'))
    client.isUp = false
    await client.down()
    for (const call of lost) await call.fail(new ClientError('CONNECTION', 'lost'))
    client.isUp = true
    await client.up()
    while (client.open.length > 0) await answerAll()
    expect(all.filter(({ answer }) => answer !== undefined)).toHaveLength(COUNT)
  })

  test('are confirmed by replicas one call after the other, each in its own time', async () => {
    const confirmation = { replicas: 1, withinMs: 1_000 }
    const all = Array.from({ length: 600 }, (_, i) => exchange.send(`k${i}`, 'A', ({ replicas }) => replicas, confirmation))
    const counts: number[] = []
    for (await turn(); client.open.length > 0; ) {
      const [call, wait] = [client.take(counts.length === 0 ? 'EVAL' : 'EVALSHA'), client.take('WAIT')]
      counts.push(Number(call.args[2]))
      await clock.advance(1_500)
      await call.reply(`777000${'\n1'.repeat(Number(call.args[2]))}`)
      await wait.reply(1)
    }
    expect(counts).toEqual([128, 128, 128, 128, 88])
    expect(new Set(await Promise.all(all))).toEqual(new Set([1]))
  })

  test('fail when it is closed', async () => {
    const all = Array.from({ length: COUNT }, (_, i) => send(`k${i}`))
    await turn()
    exchange.close()
    await turn()
    expect(all.every(({ error }) => error?.kind === 'refused')).toBe(true)
  })
})

describe('a script that the server does not know', () => {
  test('is loaded by the same call, unseen by whoever asked', async () => {
    const sent = send('k', 'Q')
    await turn()
    await client.take('EVALSHA').fail(replyError('NOSCRIPT No matching script.'))
    const call = client.take('EVAL')
    expect(call.args).toEqual(['EVAL', SCRIPT.source, '1', 'k', 'Q'])
    await call.reply('777000\n1')
    expect(sent.answer?.fields).toEqual(['1'])
  })

  test('any other failure is not tried twice', async () => {
    const sent = send()
    await turn()
    await client.take('EVALSHA').fail(replyError('NOPERM no rights'))
    expect(client.open).toEqual([])
    expect(sent.error).toMatchObject({ kind: 'refused', message: 'NOPERM no rights' })
  })
})

describe('of the operations of one call', () => {
  test('one that failed fails alone, also where the others are lines', async () => {
    const [good, bad] = [send('a'), send('b')]
    await turn()
    await client.take('EVALSHA').reply(['777000', '1 5', [-1, 'OOM no memory']])
    expect(good.answer?.fields).toEqual(['1', '5'])
    expect(bad.error).toMatchObject({ kind: 'unreachable', message: 'OOM no memory' })
  })

  test('one whose answer means nothing fails alone', async () => {
    const failing = expect(exchange.send('a', 'Q', () => JSON.parse('x'))).rejects.toThrow(SyntaxError)
    const good = send('b')
    await turn()
    await client.take('EVALSHA').reply('777000\n1\n2')
    await failing
    expect(good.answer?.fields).toEqual(['2'])
  })

  test('a conflict is explained before it is told', async () => {
    const explained = new StoreFailure('conflict', 'it holds a list')
    ;({ client, send } = new Scene(async (key, { kind }) => {
      expect([key, kind]).toEqual(['k', 'conflict'])
      return explained
    }))
    const sent = send()
    await turn()
    await client.take('EVALSHA').reply([777_000, [-1, 'WRONGTYPE Operation against a key']])
    expect(sent.error).toBe(explained)
  })
})

describe("the server's clock", () => {
  test('is bounded by the last exchange', async () => {
    expect(exchange.hasAnswered).toBe(false)
    expect(exchange.notLaterThan(5)).toBeNaN()
    send()
    await turn()
    const sentAtMs = clock.now()
    await clock.advance(40)
    await client.take('EVALSHA').reply('50000000\n1')
    expect(exchange.hasAnswered).toBe(true)
    expect(exchange.notLaterThan(50_000)).toBe(sentAtMs)
    expect(exchange.notLaterThan(49_000)).toBe(sentAtMs - 1_000)
  })

  test('is forgotten with the connection: another server may answer next', async () => {
    send()
    await turn()
    await client.take('EVALSHA').reply('50000000\n1')
    send()
    await turn()
    const late = client.take('EVALSHA')
    for (const watcher of client.watchers) watcher.down(new ClientError('CONNECTION', 'gone'))
    expect(exchange.hasAnswered).toBe(true)
    expect(exchange.notLaterThan(50_000)).toBeNaN()
    // From the old connection.
    await late.reply('50000000\n1')
    expect(exchange.notLaterThan(50_000)).toBeNaN()
    for (const watcher of client.watchers) watcher.up()
    send()
    await turn()
    const sentAtMs = clock.now()
    await client.take('EVALSHA').reply('90000000\n1')
    expect(exchange.notLaterThan(90_000)).toBe(sentAtMs)
  })

  test.each(['READONLY', 'MASTERDOWN', 'NOREPLICAS', 'LOADING'])(
    'a server that is no primary (%s) makes the client look again',
    async (code) => {
      send()
      await turn()
      await client.take('EVALSHA').reply(['50000000', [-1, `${code} no`]])
      expect(client.looks).toBe(1)
      send()
      await turn()
      await client.take('EVALSHA').fail(new ClientError('REPLY', `${code} no`, code))
      expect(client.looks).toBe(2)
      send()
      await turn()
      await client.take('EVALSHA').reply(['50000000', [-1, 'OOM no']])
      expect(client.looks).toBe(2)
    },
  )
})

describe('the process', () => {
  test('is kept alive while a request is under way, and some milliseconds longer', async () => {
    expect(client.keepsAlive).toBeUndefined()
    send()
    expect(client.keepsAlive).toBe(true)
    await clock.advance(LINGER_MS + 1)
    await client.take('EVALSHA').reply('777000\n1')
    expect(client.keepsAlive).toBe(true)
    await clock.advance(LINGER_MS - 1)
    expect(client.keepsAlive).toBe(true)
    await clock.advance(1)
    expect(client.keepsAlive).toBe(false)
  })

  test('is kept alive by what is under way when those milliseconds are over', async () => {
    await answerFirst()
    await clock.advance(LINGER_MS - 1)
    send()
    await clock.advance(LINGER_MS)
    const second = client.take('EVALSHA')
    expect(client.keepsAlive).toBe(true)
    await second.reply('777000\n1')
    await expectLetGo()
  })

  test('is kept alive by a plain command as well', async () => {
    const reply = exchange.requests.command(['INFO', 'memory'])
    expect(client.keepsAlive).toBe(true)
    await turn()
    await client.take('INFO').reply('maxmemory:0')
    await expect(reply).resolves.toBe('maxmemory:0')
    await expectLetGo()
    expect(clock.pending).toBe(0)
  })
})

describe('a plain command', () => {
  test('waits for the connection', async () => {
    client.isUp = false
    const reply = exchange.requests.command(['INFO'])
    await turn()
    expect([client.connects, client.open]).toEqual([1, []])
    await client.up()
    await client.take('INFO').reply('x')
    await expect(reply).resolves.toBe('x')
  })

  test('fails with the connection', async () => {
    client.isUp = false
    const reply = expect(exchange.requests.command(['INFO'])).rejects.toMatchObject({ kind: 'unreachable', message: 'connection lost' })
    await client.down()
    await reply
    await expectLetGo()
    expect(clock.pending).toBe(0)
  })

  test('fails when the server refuses', async () => {
    const reply = expect(exchange.requests.command(['INFO'])).rejects.toMatchObject({ kind: 'refused' })
    await turn()
    await client.take('INFO').fail(replyError('NOPERM no rights'))
    await reply
  })

  test('fails after its time', async () => {
    await answerFirst()
    const reply = expect(exchange.requests.command(['SCAN', '0'])).rejects.toMatchObject({ message: 'SCAN: no answer within 2000 ms' })
    await clock.advance(REQUEST_TIMEOUT_MS)
    await reply
    await expectLetGo()
  })
})
