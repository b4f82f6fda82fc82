import { Injectable, Module, SetMetadata, type Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { afterEach, describe, expect, test } from 'vitest'
import type { HeldLock, Locksmith } from '../../../../src/index.js'
import { currentLock, getLocksmithToken, HalocksmithModule, InjectLocksmith, Locked } from '../../../../src/nestjs/index.js'
import { lockNames } from '../../../../src/nestjs/lock-names.js'
import { TestStore } from '../../../../src/testing/index.js'
import { errorOf, waitersOf } from '../../../support/locksmiths.js'

const closing: (() => Promise<void>)[] = []
afterEach(() => Promise.all(closing.splice(0).map((close) => close())))

/** An application with one service, whose locks are in a store that may be shared with others. */
async function start<T>(service: Type<T>, store = new TestStore()): Promise<{ service: T; locksmith: Locksmith; store: TestStore }> {
  @Module({ imports: [HalocksmithModule.forRoot({ store })], providers: [service] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  closing.push(() => app.close())
  return { service: app.get(service), locksmith: app.get(getLocksmithToken()), store }
}

const Note = (text: string) => SetMetadata('note', text)
const SECRET = Symbol('secret')

@Injectable()
class Invoices {
  readonly names: string[] = []
  meanwhile = async (): Promise<void> => {}

  @Locked('invoice:{0}')
  async pay(id: string | number | undefined, amount = 1): Promise<string> {
    this.names.push(currentLock().name)
    await this.meanwhile()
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
  async atOnce(): Promise<HeldLock> {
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
  const elsewhere = await start(Invoices)
  let finish = () => {}
  a.service.meanwhile = () => new Promise((resolve) => (finish = resolve))
  const paid = a.service.pay(7, 2)
  const waiting = b.service.pay(7)
  await waitersOf(b.locksmith, 'invoice:7')
  expect(b.service.names).toEqual([])
  await expect(elsewhere.service.pay(7)).resolves.toBe('7 1')
  finish()
  expect(await Promise.all([paid, waiting])).toEqual(['7 2', '7 1'])
})

describe('the name', () => {
  test.each([
    ['text', '7', 'invoice:7'],
    ['number', 0, 'invoice:0'],
    ['bigint', 7n, 'invoice:7'],
  ])('takes a %s', async (_, id, name) => {
    const { service } = await start(Invoices)
    await service.pay(id as string)
    expect(service.names).toEqual([name])
  })

  test('takes properties, several arguments, a function, and several names', async () => {
    const { service } = await start(Invoices)
    expect(await service.move({ customer: { id: 'c1' } }, true)).toBe('customer:c1:true')
    expect(await service.report('x', 2030)).toBe('report:x:2030')
    expect(await service.both(1, 2)).toEqual(['a:1', 'b:2'])
  })

  test.each([undefined, null, '', Number.NaN, {}, [1], new Date(), () => 1])('is not made of %s', async (id) => {
    const { service } = await start(Invoices)
    const error = await errorOf(service.pay(id as string))
    expect(error).toMatchObject({ code: 'LOCK_OPTION', option: '{0}' })
    expect(error.message).toContain('"invoice:{0}"')
    expect(service.names).toEqual([])
  })

  test('is not made of a property that is missing, by a function neither', async () => {
    const { service } = await start(Invoices)
    expect(await errorOf(service.move({}, 1))).toMatchObject({ code: 'LOCK_OPTION', option: '{0.customer.id}' })
    const error = await errorOf(service.report('x'))
    expect(error).toMatchObject({ code: 'LOCK_OPTION' })
    expect(error.message).toContain('report:x:undefined')
    expect(await service.report('nullable', 1)).toBe('report:nullable:1')
  })

  test.each([(id: unknown) => `report-${id}`, (id: unknown) => `report_${id}.pdf`, (id: unknown) => ['report', `${id}`]])(
    'is refused when a function made it of nothing: %s',
    (make) => {
      const fill = lockNames(make)
      for (const id of [undefined, null, Number.NaN, {}]) expect(() => fill([id])).toThrow('missing')
      expect(fill(['NaNo'])).toEqual(make('NaNo'))
    },
  )

  test('is refused by the locksmith when a function returns something else', async () => {
    const { locksmith } = await start(Invoices)
    const names = lockNames((() => 7) as unknown as () => string)([])
    expect(await errorOf(locksmith.using(names, () => {}))).toMatchObject({ code: 'LOCK_OPTION' })
  })

  test.each(['invoice:{id}', 'invoice:{}', 'invoice:{0', 'invoice:0}', '{{0}}', '{0.}', '{-1}'])('is refused at once: %s', (name) => {
    expect(() => Locked(name)).toThrow(/\{0\} or \{0\.id\}/)
  })

  test.each([[undefined], [7], [[]], [[7]]])('is refused at once: %j', (names) => {
    expect(() => Locked(names as any)).toThrow(expect.objectContaining({ code: 'LOCK_OPTION' }))
  })
})

describe('a busy lock', () => {
  test('is an error after waitMs', async () => {
    const { service, locksmith } = await start(Invoices)
    const lock = await locksmith.acquire('invoice:1')
    expect(await errorOf(service.atOnce())).toMatchObject({ code: 'LOCK_TIMEOUT', key: 'invoice:1' })
    await lock.release()
    expect((await service.atOnce()).state).toBe('released')
  })

  test('is skipped with skipIfBusy, and nothing else is', async () => {
    const { service, locksmith, store } = await start(Invoices)
    const lock = await locksmith.acquire('tidy')
    expect(await service.tidy()).toBeUndefined()
    await lock.release()
    expect(await service.tidy()).toBe('tidied')
    const ofAnother = await errorOf(locksmith.using('tidy', () => locksmith.acquire('tidy', { waitMs: 0 })))
    expect(ofAnother.code).toBe('LOCK_TIMEOUT')
    expect(await errorOf(service.tidy(ofAnother))).toBe(ofAnother)
    await store.disconnect()
    expect(await errorOf(service.tidy())).toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    await store.reconnect()
  })
})

test('currentLock() has the signal, and is an error elsewhere', async () => {
  const { service, store } = await start(Invoices)
  let isAborted = false
  service.meanwhile = async () => {
    await store.loseLock('invoice:1')
    isAborted = currentLock().signal.aborted
  }
  await service.pay(1)
  expect(isAborted).toBe(true)
  expect(() => currentLock()).toThrow('@Locked')
})

test('the method keeps its name, its length and what other decorators note on it', () => {
  const { noted, pay } = Invoices.prototype
  expect([noted.name, noted.length, pay.name, pay.length]).toEqual(['noted', 2, 'pay', 1])
  expect([Reflect.getMetadata('note', noted), Reflect.getMetadata('other', noted)]).toEqual(['below', 'above'])
  expect(Reflect.getMetadata('design:paramtypes', Invoices.prototype, 'noted')).toEqual([String, String])
})

describe('classes', () => {
  test('a method whose name is a symbol', async () => {
    const { service } = await start(Invoices)
    expect(await service[SECRET]()).toBe('secret')
  })

  test('one that inherits locked methods, has some of its own, and overrides others', async () => {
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

  test('an object that Nest did not make has no locksmith', async () => {
    const error = await errorOf(new Invoices().pay(1))
    expect(error).toMatchObject({ code: 'LOCK_OPTION' })
    expect(error.message).toContain('the locksmith of Invoices is missing')
    const { pay } = new Invoices()
    expect(await errorOf(pay(1))).toMatchObject({ code: 'LOCK_OPTION' })
  })

  test('without the module, the application does not start, and says what is missing', async () => {
    @Module({ providers: [Invoices] })
    class AppModule {}
    const error = await errorOf(NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false }))
    expect(error.message).toContain('HalocksmithModule.forRoot()')
  })

  test('a method that returns a value at once would not keep its type', () => {
    class Wrong {
      // @ts-expect-error: its callers would get a promise
      @Locked('k')
      size(): number {
        return 1
      }

      @Locked('k')
      nothing(): void {}
    }
    expect(new Wrong().size).toBeTypeOf('function')
  })

  test('what is no method of an object is refused at once', () => {
    const wrong = expect.objectContaining({ code: 'LOCK_OPTION' })
    const locked = Locked('k') as any
    expect(() => locked(Invoices, 'make', { value() {} })).toThrow(wrong)
    expect(() => locked(Invoices.prototype, 'size', { get: () => 1 })).toThrow(wrong)
    expect(() => locked(Invoices.prototype, 'field')).toThrow(wrong)
    expect(() => locked(Invoices)).toThrow(wrong)
    expect(() => locked(() => {}, { kind: 'method', static: true })).toThrow(wrong)
    expect(() => locked(undefined, { kind: 'field' })).toThrow(wrong)
    expect(() => InjectLocksmith()(undefined as any, { kind: 'field' } as any)).toThrow('@InjectLocksmith()')
  })

  test('wrong options are refused: those of the decorator at once, those of an acquire at a call', async () => {
    expect(() => Locked('k', { skipIfBusy: 'yes' as any })).toThrow('skipIfBusy')
    expect(() => Locked('k', { locksmith: '' })).toThrow('locksmith')
    class Wrong {
      @Locked('k', { timeout: 5 } as object)
      async run(): Promise<void> {}
    }
    const { service } = await start(Wrong)
    expect(await errorOf(service.run())).toMatchObject({ code: 'LOCK_OPTION', option: 'timeout' })
  })
})
