import { describe, expect, test } from 'vitest'
import { createLocksmith, onLockEvent } from '../../../src/index.js'
import { MemoryStore } from '../../../src/memory.js'
import { storedName } from '../../../src/options/names.js'
import { TestStore } from '../../../src/testing/index.js'
import { namesOf } from '../../../src/v2/long-keys.js'
import { errorOf, eventsOf } from '../../support/locksmiths.js'
import { modesOf, onEachStore, request } from '../../support/web-locks.js'

/** What a request makes of its arguments: conversions and refusals of Web IDL and of the specification, and the names that may be asked for. */

const signal = new AbortController().signal
const unreached = () => expect.unreachable('the callback must not run')

describe('arguments', () => {
  const { locks } = createLocksmith({ store: new TestStore() })
  const ask = locks.request as (...args: unknown[]) => Promise<unknown>

  test.each<[string, unknown[]]>([
    ['none', []],
    ['a name alone', ['a']],
    ['undefined as the callback', ['a', undefined]],
    ['null as the callback', ['a', null]],
    ['an object as the callback', ['a', {}]],
    ['a promise as the callback', ['a', Promise.resolve()]],
    ['options and no callback', ['a', { mode: 'shared' }, undefined]],
    ['a callback in the place of options, and something behind it', ['a', unreached, {}]],
    ['a text as the options', ['a', 'shared', unreached]],
    ['a number as the options', ['a', 1, unreached]],
    ['another mode', ['a', { mode: 'Shared' }, unreached]],
    ['null as the mode', ['a', { mode: null }, unreached]],
    ['a symbol as the mode', ['a', { mode: Symbol('shared') }, unreached]],
    ['a symbol as the name', [Symbol('a'), unreached]],
    ['null as the signal', ['a', { signal: null }, unreached]],
    ['an object as the signal', ['a', { signal: {} }, unreached]],
    ['another event target as the signal', ['a', { signal: new EventTarget() }, unreached]],
    ['a function as the signal', ['a', { signal: () => {} }, unreached]],
    ['a wrong mode and a reserved name', ['-a', { mode: 'x' }, unreached]],
  ])('%s: a TypeError', async (_, args) => {
    const error = await errorOf(ask(...args))
    expect(error).toBeInstanceOf(TypeError)
    expect(error.message).not.toBe('')
  })

  test.each<[string, string, object]>([
    ["a name that begins with '-'", '-', {}],
    ["a longer name that begins with '-'", '-a', {}],
    ['steal with ifAvailable', 'a', { steal: true, ifAvailable: true }],
    ['steal of a shared lock', 'a', { steal: true, mode: 'shared' }],
    ['steal with a signal', 'a', { steal: true, signal }],
    ['ifAvailable with a signal', 'a', { ifAvailable: true, signal }],
    ['ifAvailable with a signal that has aborted', 'a', { ifAvailable: true, signal: AbortSignal.abort() }],
  ])('%s: a NotSupportedError', async (_, name, options) => {
    const error = await errorOf(ask(name, options, unreached))
    expect(error).toBeInstanceOf(DOMException)
    expect(error).toMatchObject({ name: 'NotSupportedError', code: 9, message: expect.stringMatching(/./) })
  })

  test('are converted as in a browser', async () => {
    const nameOf = (lock: any) => lock.name
    for (const name of [1, null, undefined, { toString: () => 'a' }, ['a', 'b']]) expect(await ask(name, nameOf)).toBe(`${name}`)
    const modeOf = (lock: any) => lock.mode
    for (const options of [undefined, null, {}, () => {}, { mode: undefined, steal: undefined, ifAvailable: 0, signal: undefined }]) {
      expect(await ask('a', options, modeOf)).toBe('exclusive')
    }
    expect(await ask('a', { mode: { toString: () => 'shared' } }, modeOf, 'what stands here is not looked at')).toBe('shared')
    expect(await ask('a', { ifAvailable: 'yes' }, modeOf)).toBe('exclusive')
  })

  test('are read at the call, each once and in the order of Web IDL', async () => {
    const read: (string | symbol)[] = []
    const given: Record<string | symbol, unknown> = { mode: 'shared' }
    const get = (target: typeof given, key: string | symbol) => {
      read.push(key)
      return target[key]
    }
    const options = new Proxy(given, { get })
    const granted = ask('a', options, (lock: any) => lock.mode)
    given.mode = 'exclusive'
    expect(read).toEqual(['ifAvailable', 'mode', 'signal', 'steal'])
    expect(await granted).toBe('shared')
    expect(read).toHaveLength(4)
  })

  test('request and query need no `this`', async () => {
    const { request, query } = locks
    expect(await request('a', () => 1)).toBe(1)
    expect(await query()).toEqual({ held: [], pending: [] })
  })
})

onEachStore('names', (make) => {
  test.each(['', 'a\0b', '\uFFFF', 'x-a', ' ', '{}', '}{', 'ключ 🔑', '__proto__'])('%j is a name', async (name) => {
    const [one, other] = [make().locks, make().locks]
    const holder = request(one, name)
    expect(await holder.granted).toMatchObject({ name })
    expect(await other.request(name, { ifAvailable: true }, (lock) => lock)).toBeNull()
    expect(await modesOf(other, name)).toEqual({ held: ['exclusive'], pending: [] })
    holder.end()
    await holder.done
  })

  test.each([
    ['one byte more than a lock of another kind may have', `${'é'.repeat(256)}x`],
    ['a hundred thousand characters', '🔑'.repeat(50_000)],
    ['a cut in the middle of a pair', `${'x'.repeat(79)}${'🔑'.repeat(300)}`],
  ])('may have any length: %s', async (_, name) => {
    const [one, other] = [make(), make()]
    const holder = request(one.locks, name)
    expect(await holder.granted).toMatchObject({ name })
    const next = request(other.locks, name, { mode: 'shared' })
    // It differs at its end alone.
    expect(await other.locks.request(`${name}y`, { ifAvailable: true }, (lock) => lock?.name)).toBe(`${name}y`)
    expect(await modesOf(other.locks, name)).toEqual({ held: ['exclusive'], pending: ['shared'] })
    expect(await other.locks.request(name, { ifAvailable: true }, (lock) => lock)).toBeNull()
    await other.locks.request(name, { steal: true }, () => {})
    expect(await errorOf(holder.done)).toMatchObject({ name: 'AbortError', message: expect.stringContaining(name.slice(0, 79)) })
    expect(await next.granted).toMatchObject({ name })
    next.end()
    await next.done
    await one.close()
    expect(await errorOf(one.locks.request(name, unreached))).toMatchObject({ code: 'LOCK_CLOSED', key: name })
  })

  test('of up to 512 bytes are those of other locks, and longer ones those of the v2 API', async () => {
    const locksmith = make()
    const longest = 'é'.repeat(256)
    await locksmith.using(longest, async () => {
      expect(await locksmith.locks.request(longest, { ifAvailable: true }, (lock) => lock)).toBeNull()
    })
    const key = `${longest}x`
    expect(namesOf(key, false)).toEqual([storedName(key)])
    await locksmith.locks.request(key, async () => {
      expect((await locksmith.query()).held).toMatchObject([{ name: storedName(key), metadata: { name: key } }])
    })
  })

  test.each(['\uD800', `${'x'.repeat(1_000)}\uDC00`])('with half of a surrogate pair are refused', async (name) => {
    expect(await errorOf(make().locks.request(name, unreached))).toMatchObject({
      code: 'LOCK_OPTION',
      message: expect.stringMatching(/surrogate/),
    })
  })
})

onEachStore('a signal', (make, fresh) => {
  test('that has aborted: the request rejects with its reason', async () => {
    const { locks } = make()
    expect(await errorOf(locks.request(fresh(), { signal: AbortSignal.abort('why') }, unreached))).toBe('why')
    const error = await errorOf(locks.request(fresh(), { signal: AbortSignal.abort() }, unreached))
    expect(error).toMatchObject({ name: 'AbortError', code: 20 })
  })

  test('that aborts in the turn of the request ends it, though the lock was free', async () => {
    const { locks } = make()
    const [name, controller] = [fresh(), new AbortController()]
    const aborted = locks.request(name, { signal: controller.signal }, unreached)
    const next = locks.request(name, () => 'next')
    controller.abort()
    expect(await errorOf(aborted)).toBe(controller.signal.reason)
    expect(await next).toBe('next')
  })

  test('that aborts a request that waits lets those behind it go on', async () => {
    const [one, other] = [make().locks, make().locks]
    const [name, controller] = [fresh(), new AbortController()]
    const reader = request(one, name, { mode: 'shared' })
    await reader.granted
    const writer = one.request(name, { signal: controller.signal }, unreached)
    await modesOf(one, name)
    const behind = [one, other].map((locks) => request(locks, name, { mode: 'shared' }))
    for (const locks of [one, other]) await locks.query()
    expect(await modesOf(one, name)).toEqual({ held: ['shared'], pending: ['exclusive', 'shared', 'shared'] })
    controller.abort()
    expect(await errorOf(writer)).toBe(controller.signal.reason)
    await Promise.all(behind.map(({ granted }) => granted))
    for (const { end } of [reader, ...behind]) end()
  })

  test('is not looked at any more once the callback runs', async () => {
    const { locks } = make()
    const [name, controller] = [fresh(), new AbortController()]
    const holder = request(locks, name, { signal: controller.signal })
    const lock = await holder.granted
    controller.abort()
    expect(lock?.signal.aborted).toBe(false)
    expect(await modesOf(locks, name)).toEqual({ held: ['exclusive'], pending: [] })
    holder.end('done')
    expect(await holder.done).toBe('done')
  })

  test('that aborts between grant and callback: it does not run, and the next one gets the lock', async () => {
    const { locks } = make()
    const [name, controller] = [fresh(), new AbortController()]
    const events = await eventsOf('halocksmith:granted', async () => {
      const stop = onLockEvent('halocksmith:granted', () => controller.abort())
      const aborted = locks.request(name, { signal: controller.signal }, unreached)
      expect(await errorOf(aborted.finally(stop))).toBe(controller.signal.reason)
    })
    expect(events).toHaveLength(1)
    expect(await locks.request(name, () => 'next')).toBe('next')
  })
})

test('a store that cannot steal is named in the error, and the callback does not run', async () => {
  const store = new MemoryStore()
  const acquire = store.acquire.bind(store)
  store.acquire = ({ steal, ...claim }) => acquire(claim)
  const { locks } = createLocksmith({ store })
  const holder = request(locks, 'a')
  await holder.granted
  expect(await errorOf(locks.request('a', { steal: true }, unreached))).toMatchObject({ name: 'NotSupportedError' })
  holder.end()
})
