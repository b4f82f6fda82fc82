import { Injectable, Module, SetMetadata, type Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { afterEach, describe, expect, test } from 'vitest'
import type { HeldLock, Locksmith } from '../../src/index.js'
import { currentLock, getLocksmithToken, HalocksmithModule, InjectLocksmith, Locked } from '../../src/nestjs/index.js'
import { compileLockNames } from '../../src/nestjs/lock-names.js'
import { FakeClock, TestStore } from '../../src/testing/index.js'
import { getRejection, waitForWaiters } from '../support/locksmiths.js'

const cleanups: (() => Promise<void>)[] = []
afterEach(() => Promise.all(cleanups.splice(0).map((close) => close())))

/** Starts an application with one service. Its store may be shared with other applications. */
async function start<T>(service: Type<T>, store = new TestStore()): Promise<{ service: T; locksmith: Locksmith; store: TestStore }> {
  @Module({ imports: [HalocksmithModule.forRoot({ store })], providers: [service] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  cleanups.push(() => app.close())
  return { service: app.get(service), locksmith: app.get(getLocksmithToken()), store }
}

const Note = (text: string) => SetMetadata('note', text)
const SECRET = Symbol('secret')

@Injectable()
class Invoices {
  readonly names: string[] = []
  whileLocked = async (): Promise<void> => {}

  @Locked('invoice:{0}')
  async pay(id: string | number | undefined, amount = 1): Promise<string> {
    this.names.push(currentLock().name)
    await this.whileLocked()
    return `${id} ${amount}`
  }

  @Locked('customer:{0.customer.id}:{1}')
  async move(_order: object, _to?: unknown): Promise<string> {
    return currentLock().name
  }

  @Locked((id: string, year?: number) => `report:${id}:${year}`)
  async report(_id: string, _year?: number): Promise<string> {
    return currentLock().name
  }

  @Locked(['a:{0}', 'b:{1}'])
  async both(_a: number, _b: number): Promise<readonly string[]> {
    return currentLock().names
  }

  @Locked('tidy', { skipIfBusy: true })
  async tidy(fail?: Error): Promise<string | undefined> {
    if (fail) throw fail
    return 'tidied'
  }

  @Locked('invoice:1', { waitMs: 0, metadata: { why: 'test' } })
  async withoutWaiting(): Promise<HeldLock> {
    return currentLock()
  }

  @Note('below')
  @Locked('noted')
  @SetMetadata('other', 'above')
  async noted(_id: string, _more: string): Promise<void> {}

  @Locked('secret')
  async [SECRET](): Promise<string> {
    return currentLock().name
  }
}

test('two applications exclude each other, and each has its own locksmith', async () => {
  const a = await start(Invoices)
  const b = await start(Invoices, a.store)
  const unrelated = await start(Invoices)
  let finish = () => {}
  a.service.whileLocked = () => new Promise((resolve) => (finish = resolve))
  const paid = a.service.pay(7, 2)
  const waiting = b.service.pay(7)
  await waitForWaiters(b.locksmith, 'invoice:7')
  expect(b.service.names).toEqual([])
  await expect(unrelated.service.pay(7)).resolves.toBe('7 1')
  finish()
  expect(await Promise.all([paid, waiting])).toEqual(['7 2', '7 1'])
})

describe('the lock name', () => {
  test.each([
    ['string', '7', 'invoice:7'],
    ['number', 0, 'invoice:0'],
    ['bigint', 7n, 'invoice:7'],
  ])('accepts a %s argument', async (_, id, name) => {
    const { service } = await start(Invoices)
    await service.pay(id as string)
    expect(service.names).toEqual([name])
  })

  test('supports properties, several arguments, a function, and several names', async () => {
    const { service } = await start(Invoices)
    expect(await service.move({ customer: { id: 'c1' } }, true)).toBe('customer:c1:true')
    expect(await service.report('x', 2030)).toBe('report:x:2030')
    expect(await service.both(1, 2)).toEqual(['a:1', 'b:2'])
  })

  test.each([undefined, null, '', Number.NaN, {}, [1], new Date(), () => 1])('rejects the argument %s', async (id) => {
    const { service } = await start(Invoices)
    const error = await getRejection(service.pay(id as string))
    expect(error).toMatchObject({ code: 'LOCK_OPTION', option: '{0}' })
    expect(error.message).toContain('"invoice:{0}"')
    expect(service.names).toEqual([])
  })

  test('rejects a missing value, in a template or in a function', async () => {
    const { service } = await start(Invoices)
    expect(await getRejection(service.move({}, 1))).toMatchObject({ code: 'LOCK_OPTION', option: '{0.customer.id}' })
    const error = await getRejection(service.report('x'))
    expect(error).toMatchObject({ code: 'LOCK_OPTION' })
    expect(error.message).toContain('report:x:undefined')
    expect(await service.report('nullable', 1)).toBe('report:nullable:1')
  })

  test.each([(id: unknown) => `report-${id}`, (id: unknown) => `report_${id}.pdf`, (id: unknown) => ['report', `${id}`]])(
    'is rejected when a function interpolated a missing value: %s',
    (createName) => {
      const fill = compileLockNames(createName)
      for (const id of [undefined, null, Number.NaN, {}]) expect(() => fill([id])).toThrow('missing')
      expect(fill(['NaNo'])).toEqual(createName('NaNo'))
    },
  )

  test('is rejected by the locksmith when a function returns a non-string', async () => {
    const { locksmith } = await start(Invoices)
    const names = compileLockNames((() => 7) as unknown as () => string)([])
    expect(await getRejection(locksmith.using(names, () => {}))).toMatchObject({ code: 'LOCK_OPTION' })
  })

  test.each(['invoice:{id}', 'invoice:{}', 'invoice:{0', 'invoice:0}', '{{0}}', '{0.}', '{-1}'])(
    'throws at decoration time for the template %s',
    (name) => {
      expect(() => Locked(name)).toThrow(/\{0\} or \{0\.id\}/)
    },
  )

  test.each([[undefined], [7], [[]], [[7]]])('throws at decoration time for the value %j', (names) => {
    expect(() => Locked(names as any)).toThrow(expect.objectContaining({ code: 'LOCK_OPTION' }))
  })
})

describe('a busy lock', () => {
  test('rejects with LOCK_TIMEOUT after waitMs', async () => {
    const { service, locksmith } = await start(Invoices)
    const lock = await locksmith.acquire('invoice:1')
    expect(await getRejection(service.withoutWaiting())).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'invoice:1' })
    await lock.release()
    expect((await service.withoutWaiting()).state).toBe('released')
  })

  test('is skipped with skipIfBusy, and other errors still propagate', async () => {
    const { service, locksmith, store } = await start(Invoices)
    const lock = await locksmith.acquire('tidy')
    expect(await service.tidy()).toBeUndefined()
    await lock.release()
    expect(await service.tidy()).toBe('tidied')
    const innerTimeout = await getRejection(locksmith.using('tidy', () => locksmith.acquire('tidy', { waitMs: 0 })))
    expect(innerTimeout.code).toBe('LOCK_TIMEOUT')
    expect(await getRejection(service.tidy(innerTimeout))).toBe(innerTimeout)
    await store.disconnect()
    expect(await getRejection(service.tidy())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await store.reconnect()
  })
})

test.each([false, true])('the lock has the options of the decorator, with skipIfBusy: %s', async (skipIfBusy) => {
  @Injectable()
  class Reports {
    @Locked('report', { skipIfBusy, ttlMs: 600_000, metadata: { why: 'test' } })
    async run<T>(whileLocked: () => Promise<T>): Promise<T> {
      return whileLocked()
    }
  }
  const { service, locksmith } = await start(Reports, new TestStore({ clock: new FakeClock() }))
  expect(await service.run(() => locksmith.query())).toMatchObject({
    held: [{ name: 'report', expiresInMs: 600_000, metadata: { why: 'test' } }],
  })
})

test('currentLock() exposes the signal, and throws outside a locked method', async () => {
  const { service, store } = await start(Invoices)
  let isAborted = false
  service.whileLocked = async () => {
    await store.loseLock('invoice:1')
    isAborted = currentLock().signal.aborted
  }
  await service.pay(1)
  expect(isAborted).toBe(true)
  expect(() => currentLock()).toThrow('@Locked')
})

test('rejects if the method has not noticed that its lock was lost', async () => {
  const { service, store } = await start(Invoices)
  service.whileLocked = async () => void (await store.loseLock('invoice:1'))
  expect(await getRejection(service.pay(1))).toMatchObject({ code: 'LOCK_LOST', key: 'invoice:1' })
})

test('the method keeps its name, its length and the metadata of other decorators', () => {
  const { noted, pay } = Invoices.prototype
  expect([noted.name, noted.length, pay.name, pay.length]).toEqual(['noted', 2, 'pay', 1])
  expect([Reflect.getMetadata('note', noted), Reflect.getMetadata('other', noted)]).toEqual(['below', 'above'])
  expect(Reflect.getMetadata('design:paramtypes', Invoices.prototype, 'noted')).toEqual([String, String])
})

describe('classes', () => {
  test('supports a method whose name is a symbol', async () => {
    const { service } = await start(Invoices)
    expect(await service[SECRET]()).toBe('secret')
  })

  test('supports a subclass that inherits, adds and overrides locked methods', async () => {
    @Injectable()
    class Special extends Invoices {
      constructor(@InjectLocksmith() readonly locksmith: Locksmith) {
        super()
      }

      @Locked('special')
      async special(): Promise<string> {
        return currentLock().name
      }

      override async report(): Promise<string> {
        return 'not locked'
      }

      @Locked('outer:{0}')
      override async pay(id: string): Promise<string> {
        return `${currentLock().name} ${await super.pay(id)} ${currentLock().name}`
      }
    }
    const { service, locksmith } = await start(Special)
    expect([await service.special(), await service.report(), await service.pay('7')]).toEqual([
      'special',
      'not locked',
      'outer:7 7 1 outer:7',
    ])
    expect(service.locksmith).toBe(locksmith)
    expect(Reflect.ownKeys({ ...service })).not.toContainEqual(expect.any(Symbol))
  })

  test('an instance that Nest did not create has no locksmith', async () => {
    const error = await getRejection(new Invoices().pay(1))
    expect(error).toMatchObject({ code: 'LOCK_OPTION' })
    expect(error.message).toContain('the locksmith of Invoices is missing')
    const { pay } = new Invoices()
    expect(await getRejection(pay(1))).toMatchObject({ code: 'LOCK_OPTION' })
  })

  test('without the module, the application fails to start and names the missing import', async () => {
    @Module({ providers: [Invoices] })
    class AppModule {}
    const error = await getRejection(NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false }))
    expect(error.message).toContain('HalocksmithModule.forRoot()')
  })

  test('decorating a method that returns a value synchronously is a type error', () => {
    class Invalid {
      // @ts-expect-error: its callers would get a promise
      @Locked('k')
      size(): number {
        return 1
      }

      @Locked('k')
      nothing(): void {}
    }
    expect(new Invalid().size).toBeTypeOf('function')
  })

  test('throws when the target is not an instance method', () => {
    const optionError = expect.objectContaining({ code: 'LOCK_OPTION' })
    const locked = Locked('k') as any
    expect(() => locked(Invoices, 'make', { value() {} })).toThrow(optionError)
    expect(() => locked(Invoices.prototype, 'size', { get: () => 1 })).toThrow(optionError)
    expect(() => locked(Invoices.prototype, 'field')).toThrow(optionError)
    expect(() => locked(Invoices)).toThrow(optionError)
    expect(() => locked(() => {}, { kind: 'method', static: true })).toThrow(optionError)
    expect(() => locked(undefined, { kind: 'field' })).toThrow(optionError)
    expect(() => InjectLocksmith()(undefined as any, { kind: 'field' } as any)).toThrow('@InjectLocksmith()')
  })

  test('rejects invalid decorator options at decoration time, and invalid acquire options at call time', async () => {
    expect(() => Locked('k', { skipIfBusy: 'yes' as any })).toThrow('skipIfBusy')
    expect(() => Locked('k', { locksmith: '' })).toThrow('locksmith')
    class Invalid {
      @Locked('k', { timeout: 5 } as object)
      async run(): Promise<void> {}
    }
    const { service } = await start(Invalid)
    expect(await getRejection(service.run())).toMatchObject({ code: 'LOCK_OPTION', option: 'timeout' })
  })
})
