import { describe, expect, test } from 'vitest'
import { createLocksmith, onLockEvent } from '../../../../src/index.js'
import { MemoryStore } from '../../../../src/memory.js'
import { toStoredName } from '../../../../src/options/names.js'
import { TestStore } from '../../../../src/testing/index.js'
import { getLockNames } from '../../../../src/v2/lock-function.js'
import { collectEvents, getRejection } from '../../../support/locksmiths.js'
import { describeEachStore } from '../../../support/stores.js'
import { getModes, startRequest } from '../../../support/web-locks.js'

/** How `request()` handles its arguments: conversions and errors required by Web IDL and the Web Locks specification, and valid names. */

const signal = new AbortController().signal
const unreached = () => expect.unreachable('the callback must not run')

describeEachStore((store) => {
  const { create, uniqueName } = store

  describe('names', () => {
    test.each(['', 'a\0b', '\uFFFF', 'x-a', ' ', '{}', '}{', 'ключ 🔑', '__proto__'])('%j is a valid name', async (name) => {
      const [local, other] = [create().locks, create().locks]
      const holder = startRequest(local, name)
      expect(await holder.granted).toMatchObject({ name })
      expect(await other.request(name, { ifAvailable: true }, (lock) => lock)).toBeNull()
      expect(await getModes(other, name)).toEqual({ held: ['exclusive'], pending: [] })
      holder.end()
      await holder.done
    })

    test.each([
      ['one byte over the limit for other locks', `${'é'.repeat(256)}x`],
      ['a hundred thousand characters', '🔑'.repeat(50_000)],
      ['a surrogate pair at the truncation point', `${'x'.repeat(79)}${'🔑'.repeat(300)}`],
    ])('may have any length: %s', async (_, name) => {
      const [local, other] = [create(), create()]
      const holder = startRequest(local.locks, name)
      expect(await holder.granted).toMatchObject({ name })
      const next = startRequest(other.locks, name, { mode: 'shared' })
      // This name differs only in its last character.
      expect(await other.locks.request(`${name}y`, { ifAvailable: true }, (lock) => lock?.name)).toBe(`${name}y`)
      expect(await getModes(other.locks, name)).toEqual({ held: ['exclusive'], pending: ['shared'] })
      expect(await other.locks.request(name, { ifAvailable: true }, (lock) => lock)).toBeNull()
      await other.locks.request(name, { steal: true }, () => {})
      expect(await getRejection(holder.done)).toMatchObject({ name: 'AbortError', message: expect.stringContaining(name.slice(0, 79)) })
      expect(await next.granted).toMatchObject({ name })
      next.end()
      await next.done
      await local.close()
      expect(await getRejection(local.locks.request(name, unreached))).toMatchObject({ code: 'LOCK_CLOSED', key: name })
    })

    test('of up to 512 bytes are shared with other locks, and longer ones with the v2 API', async () => {
      const locksmith = create()
      const longest = 'é'.repeat(256)
      await locksmith.using(longest, async () => {
        expect(await locksmith.locks.request(longest, { ifAvailable: true }, (lock) => lock)).toBeNull()
      })
      const key = `${longest}x`
      expect(getLockNames(key, false)).toEqual([toStoredName(key)])
      await locksmith.locks.request(key, async () => {
        expect((await locksmith.query()).held).toMatchObject([{ name: toStoredName(key), metadata: { name: key } }])
      })
    })

    test.each(['\uD800', `${'x'.repeat(1_000)}\uDC00`])('with a lone surrogate are rejected', async (name) => {
      expect(await getRejection(create().locks.request(name, unreached))).toMatchObject({
        code: 'LOCK_OPTION',
        message: expect.stringMatching(/surrogate/),
      })
    })
  })

  describe('a signal', () => {
    test('that is already aborted rejects the request with its reason', async () => {
      const { locks } = create()
      expect(await getRejection(locks.request(uniqueName(), { signal: AbortSignal.abort('why') }, unreached))).toBe('why')
      const error = await getRejection(locks.request(uniqueName(), { signal: AbortSignal.abort() }, unreached))
      expect(error).toMatchObject({ name: 'AbortError', code: 20 })
    })

    test('that aborts in the same tick cancels the request, even if the lock was free', async () => {
      const { locks } = create()
      const [name, controller] = [uniqueName(), new AbortController()]
      const aborted = locks.request(name, { signal: controller.signal }, unreached)
      const next = locks.request(name, () => 'next')
      controller.abort()
      expect(await getRejection(aborted)).toBe(controller.signal.reason)
      expect(await next).toBe('next')
    })

    test('that aborts a waiting request unblocks the requests queued behind it', async () => {
      const [local, other] = [create().locks, create().locks]
      const [name, controller] = [uniqueName(), new AbortController()]
      const reader = startRequest(local, name, { mode: 'shared' })
      await reader.granted
      const writer = local.request(name, { signal: controller.signal }, unreached)
      await getModes(local, name)
      const behind = [local, other].map((locks) => startRequest(locks, name, { mode: 'shared' }))
      for (const locks of [local, other]) await locks.query()
      expect(await getModes(local, name)).toEqual({ held: ['shared'], pending: ['exclusive', 'shared', 'shared'] })
      controller.abort()
      expect(await getRejection(writer)).toBe(controller.signal.reason)
      await Promise.all(behind.map(({ granted }) => granted))
      for (const { end } of [reader, ...behind]) end()
    })

    test('is ignored once the callback is running', async () => {
      const { locks } = create()
      const [name, controller] = [uniqueName(), new AbortController()]
      const holder = startRequest(locks, name, { signal: controller.signal })
      const lock = await holder.granted
      controller.abort()
      expect(lock?.signal.aborted).toBe(false)
      expect(await getModes(locks, name)).toEqual({ held: ['exclusive'], pending: [] })
      holder.end('done')
      expect(await holder.done).toBe('done')
    })

    test('that aborts between grant and callback skips the callback, and the next request gets the lock', async () => {
      const { locks } = create()
      const [name, controller] = [uniqueName(), new AbortController()]
      const events = await collectEvents('halocksmith:granted', async () => {
        const stop = onLockEvent('halocksmith:granted', () => controller.abort())
        const aborted = locks.request(name, { signal: controller.signal }, unreached)
        expect(await getRejection(aborted.finally(stop))).toBe(controller.signal.reason)
      })
      expect(events).toHaveLength(1)
      expect(await locks.request(name, () => 'next')).toBe('next')
    })
  })
})

describe('arguments', () => {
  const { locks } = createLocksmith({ store: new TestStore() })
  const untypedRequest = locks.request as (...args: unknown[]) => Promise<unknown>

  test.each<[string, unknown[]]>([
    ['no arguments', []],
    ['only a name', ['a']],
    ['undefined as the callback', ['a', undefined]],
    ['null as the callback', ['a', null]],
    ['an object as the callback', ['a', {}]],
    ['a promise as the callback', ['a', Promise.resolve()]],
    ['options and no callback', ['a', { mode: 'shared' }, undefined]],
    ['a callback in place of the options, followed by another argument', ['a', unreached, {}]],
    ['a string as the options', ['a', 'shared', unreached]],
    ['a number as the options', ['a', 1, unreached]],
    ['an unknown mode', ['a', { mode: 'Shared' }, unreached]],
    ['null as the mode', ['a', { mode: null }, unreached]],
    ['a symbol as the mode', ['a', { mode: Symbol('shared') }, unreached]],
    ['a symbol as the name', [Symbol('a'), unreached]],
    ['null as the signal', ['a', { signal: null }, unreached]],
    ['an object as the signal', ['a', { signal: {} }, unreached]],
    ['another event target as the signal', ['a', { signal: new EventTarget() }, unreached]],
    ['a function as the signal', ['a', { signal: () => {} }, unreached]],
    ['an invalid mode and a reserved name', ['-a', { mode: 'x' }, unreached]],
  ])('%s: rejects with a TypeError', async (_, args) => {
    const error = await getRejection(untypedRequest(...args))
    expect(error).toBeInstanceOf(TypeError)
    expect(error.message).not.toBe('')
  })

  test.each<[string, string, object]>([
    ["a name that begins with '-'", '-', {}],
    ["a longer name that begins with '-'", '-a', {}],
    ['steal with ifAvailable', 'a', { steal: true, ifAvailable: true }],
    ['steal with shared mode', 'a', { steal: true, mode: 'shared' }],
    ['steal with a signal', 'a', { steal: true, signal }],
    ['ifAvailable with a signal', 'a', { ifAvailable: true, signal }],
    ['ifAvailable with an aborted signal', 'a', { ifAvailable: true, signal: AbortSignal.abort() }],
  ])('%s: rejects with a NotSupportedError', async (_, name, options) => {
    const error = await getRejection(untypedRequest(name, options, unreached))
    expect(error).toBeInstanceOf(DOMException)
    expect(error).toMatchObject({ name: 'NotSupportedError', code: 9, message: expect.stringMatching(/./) })
  })

  test('are converted as in a browser', async () => {
    const getName = (lock: any) => lock.name
    for (const name of [1, null, undefined, { toString: () => 'a' }, ['a', 'b']])
      expect(await untypedRequest(name, getName)).toBe(`${name}`)
    const getMode = (lock: any) => lock.mode
    for (const options of [undefined, null, {}, () => {}, { mode: undefined, steal: undefined, ifAvailable: 0, signal: undefined }]) {
      expect(await untypedRequest('a', options, getMode)).toBe('exclusive')
    }
    expect(await untypedRequest('a', { mode: { toString: () => 'shared' } }, getMode, 'ignored extra argument')).toBe('shared')
    expect(await untypedRequest('a', { ifAvailable: 'yes' }, getMode)).toBe('exclusive')
  })

  test('are read synchronously, once each, in Web IDL order', async () => {
    const read: (string | symbol)[] = []
    const values: Record<string | symbol, unknown> = { mode: 'shared' }
    const get = (target: typeof values, key: string | symbol) => {
      read.push(key)
      return target[key]
    }
    const options = new Proxy(values, { get })
    const granted = untypedRequest('a', options, (lock: any) => lock.mode)
    values.mode = 'exclusive'
    expect(read).toEqual(['ifAvailable', 'mode', 'signal', 'steal'])
    expect(await granted).toBe('shared')
    expect(read).toHaveLength(4)
  })

  test('request and query work without `this`', async () => {
    const { request, query } = locks
    expect(await request('a', () => 1)).toBe(1)
    expect(await query()).toEqual({ held: [], pending: [] })
  })
})

test('steal rejects with NotSupportedError on a store that cannot steal, and the callback does not run', async () => {
  const store = new MemoryStore()
  const acquire = store.acquire.bind(store)
  store.acquire = ({ steal, ...claim }) => acquire(claim)
  const { locks } = createLocksmith({ store })
  const holder = startRequest(locks, 'a')
  await holder.granted
  expect(await getRejection(locks.request('a', { steal: true }, unreached))).toMatchObject({ name: 'NotSupportedError' })
  holder.end()
})
