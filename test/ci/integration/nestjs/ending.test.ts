import { type DynamicModule, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import { currentLock, getLocksmithToken, HalocksmithModule, InjectLocksmith, Locked } from '../../../../src/nestjs/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { errorOf } from '../../../support/locksmiths.js'
import { until } from '../../../support/util/until.js'

// How an application's locks end with it, hook by hook.

/** What each hook of a provider is to do; a provider is asked in the order of its application. */
type Steps = Partial<Record<'onModuleDestroy' | 'beforeApplicationShutdown' | 'onApplicationShutdown', () => Promise<void>>>

async function start(steps: Steps, locks: DynamicModule, providers: (new (...args: never[]) => object)[] = []) {
  @Module({ imports: [locks], providers: [{ provide: 'steps', useValue: steps }, ...providers] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  return { app, locksmith: app.get<Locksmith>(getLocksmithToken()) }
}

test('locks are granted until the hook in which providers close what requests need', async () => {
  const steps: Steps = {}
  const { app, locksmith } = await start(steps, HalocksmithModule.forRoot({ store: new TestStore() }))
  const found: string[] = []
  const semaphore = locksmith.semaphore('few', 2)
  const { write } = locksmith.readWriteLock('page')
  const tryAll = async () => {
    const ways = [
      () => locksmith.using('a', () => 'using'),
      () => locksmith.once('b', () => 'once'),
      () => semaphore.using({ permits: 2 }, () => 'semaphore'),
      () => write.using(() => 'write'),
      () => locksmith.locks.request('c', () => 'request'),
      async () => ((await (await locksmith.acquire('d')).release()).released ? 'acquire' : ''),
    ]
    for (const way of ways) found.push(await way().catch(({ code }) => code))
  }
  Object.assign(steps, { onModuleDestroy: tryAll, beforeApplicationShutdown: tryAll, onApplicationShutdown: tryAll })
  await app.close()
  const all = ['using', 'once', 'semaphore', 'write', 'request', 'acquire']
  expect(found).toEqual([...all, ...all, ...all.map(() => 'LOCK_CLOSED')])
  expect([semaphore.name, semaphore.limit]).toEqual(['few', 2])
})

test('a leader is told before other providers close, and nobody here leads any more', async () => {
  const store = new TestStore()
  const events: string[] = []
  const steps: Steps = {
    onModuleDestroy: async () => void events.push('others close'),
    beforeApplicationShutdown: async () => void events.push(await errorOf(locksmith.lead('leader', () => {})).then(({ code }) => code)),
  }
  const { app, locksmith } = await start(steps, HalocksmithModule.forRoot({ store }))
  const leading = locksmith.lead('leader', async ({ signal }) => {
    events.push('leads')
    await new Promise((resolve) => signal.addEventListener('abort', resolve))
    events.push('told')
  })
  await until(() => events.length === 1, { what: 'it leads' })
  const standingBy = locksmith.lead('leader', () => void events.push('leads, too'))
  await app.close()
  await Promise.all([leading, standingBy])
  expect(events).toEqual(['leads', 'told', 'others close', 'LOCK_CLOSED'])
})

test('a method that runs at the end can claim more locks, and its own again', async () => {
  @Injectable()
  class Orders {
    goOn = () => {}

    @Locked('order', { reentrant: true })
    async ship(): Promise<string[]> {
      await new Promise<void>((resolve) => {
        this.goOn = resolve
      })
      return [await this.pack(), await this.bill()]
    }

    @Locked('order', { reentrant: true })
    async pack(): Promise<string> {
      return currentLock().name
    }

    @Locked('bill')
    async bill(): Promise<string> {
      return currentLock().name
    }
  }
  const { app } = await start({}, HalocksmithModule.forRoot({ store: new TestStore(), drainMs: 10_000 }), [Orders])
  const orders = app.get(Orders)
  const { goOn } = orders
  const shipped = orders.ship()
  await until(() => orders.goOn !== goOn, { what: 'the method runs' })
  const closed = app.close()
  orders.goOn()
  expect(await shipped).toEqual(['order', 'bill'])
  await closed
})

test('whoever waits for a lock at the end keeps waiting, until the locksmith is closed', async () => {
  const store = new TestStore()
  const other = createLocksmith({ store })
  const [first, second] = [await other.acquire('first'), await other.acquire('second')]
  const steps: Steps = {
    beforeApplicationShutdown: async () => {
      await first.release()
      expect(await granted).toBe('granted')
    },
  }
  const { app, locksmith } = await start(steps, HalocksmithModule.forRoot({ store }))
  const granted = locksmith.using('first', () => 'granted')
  const refused = errorOf(locksmith.using('second', () => {}))
  await app.close()
  expect(await refused).toMatchObject({ code: 'LOCK_CLOSED' })
  await second.release()
  await other.close()
})

test('a provider that closes the locksmith closes it for good', async () => {
  @Injectable()
  class Impatient {
    constructor(@InjectLocksmith() readonly locksmith: Locksmith) {}
  }
  const { app, locksmith } = await start({}, HalocksmithModule.forRoot({ store: new TestStore() }), [Impatient])
  await app.get(Impatient).locksmith.close()
  expect(await errorOf(locksmith.acquire('a'))).toMatchObject({ code: 'LOCK_CLOSED' })
  await app.close()
  expect(await errorOf(locksmith.acquire('a'))).toMatchObject({ code: 'LOCK_CLOSED' })
})
