import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { type DynamicModule, Global, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { createClient } from 'redis-6'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../../../src/index.js'
import { currentLock, HalocksmithModule, InjectLocksmith, Locked } from '../../../../src/nestjs/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { errorOf } from '../../../support/locksmiths.js'
import { useRedis } from '../../../support/servers/redis.js'
import { until } from '../../../support/util/until.js'

/** What a locked method needs until its end, closed in the first hook that there is. */
@Injectable()
class Database {
  isOpen = true

  onModuleDestroy(): void {
    this.isOpen = false
  }
}

@Injectable()
class Jobs {
  signal: AbortSignal | undefined

  constructor(private readonly database: Database) {}

  /** Resolves to whether the database was there to the end. */
  @Locked('job')
  async run(forMs: number): Promise<boolean> {
    this.signal = currentLock().signal
    await sleep(forMs)
    return this.database.isOpen
  }

  /** The same, but it runs until its signal is aborted. */
  @Locked('job')
  async runUntilAborted(): Promise<boolean> {
    this.signal = currentLock().signal
    await once(this.signal, 'abort')
    await sleep(50)
    return this.database.isOpen
  }
}

@Module({ providers: [Database], exports: [Database] })
class DatabaseModule {}

@Global()
@Module({ providers: [Database], exports: [Database] })
class GlobalDatabaseModule {}

@Module({ imports: [DatabaseModule], providers: [Jobs] })
class JobsModule {}

const locks = (isGlobal = true): DynamicModule => HalocksmithModule.forRoot({ store: new TestStore(), drainMs: 10_000, isGlobal })

describe('a locked method comes to its end before a database is closed that is', () => {
  test.each([
    ['in the root module', { imports: [locks()], providers: [Database, Jobs] }],
    ['in the root module, with a locksmith that is not global', { imports: [locks(false)], providers: [Database, Jobs] }],
    ['in a module imported before', { imports: [DatabaseModule, locks()], providers: [Jobs] }],
    ['in a module imported after', { imports: [locks(), DatabaseModule], providers: [Jobs] }],
    ['in a global module imported before', { imports: [GlobalDatabaseModule, locks()], providers: [Jobs] }],
    ['in a global module imported after', { imports: [locks(), GlobalDatabaseModule], providers: [Jobs] }],
    ['deep in the tree', { imports: [locks(), JobsModule] }],
  ])('%s', async (_, metadata) => {
    @Module(metadata)
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false })
    const jobs = app.get(Jobs, { strict: false })
    const running = jobs.run(50)
    await until(() => jobs.signal !== undefined, { what: 'the method runs' })
    await app.close()
    expect(await running).toBe(true)
    expect(jobs.signal?.aborted).toBe(false)
    expect(await errorOf(jobs.run(0))).toMatchObject({ code: 'LOCK_CLOSED' })
  })
})

test('without drainMs, its signal tells it at once', async () => {
  @Module({ imports: [HalocksmithModule.forRoot({ store: new TestStore() })], providers: [Database, Jobs] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false })
  const jobs = app.get(Jobs)
  const running = jobs.runUntilAborted()
  await until(() => jobs.signal !== undefined, { what: 'the method runs' })
  const closed = app.close()
  expect(await running).toBe(true)
  await closed
})

test('a hook that waits for a lock that is never free goes on, and gets others', async () => {
  const store = new TestStore()
  const other = createLocksmith({ store })
  await other.acquire('busy')
  const found: string[] = []
  @Injectable()
  class Worker {
    constructor(@InjectLocksmith() private readonly locksmith: Locksmith) {}

    async onModuleDestroy(): Promise<void> {
      found.push((await errorOf(this.locksmith.acquire('busy'))).code)
      found.push(await this.locksmith.using('free', () => 'granted'))
    }
  }
  @Module({ imports: [HalocksmithModule.forRoot({ store })], providers: [Worker] })
  class AppModule {}
  await (await NestFactory.createApplicationContext(AppModule, { logger: false })).close()
  expect(found).toEqual(['LOCK_CLOSED', 'granted'])
  await other.close()
})

describe('on a client that another provider owns', () => {
  const redis = useRedis()

  test('the lock is released before that closes it', async () => {
    @Injectable()
    class Connection {
      readonly client = createClient({ url: redis.url })

      async onModuleInit(): Promise<void> {
        await this.client.connect()
      }

      async onModuleDestroy(): Promise<void> {
        await this.client.close()
      }
    }
    @Module({ providers: [Connection], exports: [Connection] })
    class ConnectionModule {}
    const useFactory = ({ client }: Connection) => ({ client, drainMs: 10_000 })
    @Module({
      imports: [HalocksmithModule.forRootAsync({ imports: [ConnectionModule], inject: [Connection], useFactory })],
      providers: [Database, Jobs],
    })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false })
    const jobs = app.get(Jobs)
    const running = jobs.run(50)
    await until(() => jobs.signal !== undefined, { what: 'the method runs' })
    await app.close()
    expect(await running).toBe(true)
    await redis.expectOnlyTokens()
    expect(await redis.clientList()).toEqual([])
  })
})
