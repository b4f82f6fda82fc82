import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { type DynamicModule, Global, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { createClient } from 'redis-6'
import { describe, expect, test } from 'vitest'
import { createLocksmith, type Locksmith } from '../../src/index.js'
import { currentLock, HalocksmithModule, InjectLocksmith, Locked } from '../../src/nestjs/index.js'
import { TestStore } from '../../src/testing/index.js'
import { getRejection } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually, until } from '../support/util/until.js'

/** A dependency that a locked method needs until it returns. It closes in the earliest shutdown hook. */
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

  /** Resolves to whether the database was still open when the method finished. */
  @Locked('job')
  async run(durationMs: number): Promise<boolean> {
    this.signal = currentLock().signal
    await sleep(durationMs)
    return this.database.isOpen
  }

  /** Like `run`, but runs until its signal aborts. */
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

const createLocksModule = (isGlobal = true): DynamicModule =>
  HalocksmithModule.forRoot({ store: new TestStore(), drainMs: 10_000, isGlobal })

describe('a locked method finishes before shutdown closes a database provided', () => {
  test.each([
    ['in the root module', { imports: [createLocksModule()], providers: [Database, Jobs] }],
    ['in the root module, with a locksmith that is not global', { imports: [createLocksModule(false)], providers: [Database, Jobs] }],
    ['in a module imported before', { imports: [DatabaseModule, createLocksModule()], providers: [Jobs] }],
    ['in a module imported after', { imports: [createLocksModule(), DatabaseModule], providers: [Jobs] }],
    ['in a global module imported before', { imports: [GlobalDatabaseModule, createLocksModule()], providers: [Jobs] }],
    ['in a global module imported after', { imports: [createLocksModule(), GlobalDatabaseModule], providers: [Jobs] }],
    ['deep in the tree', { imports: [createLocksModule(), JobsModule] }],
  ])('%s', async (_, metadata) => {
    @Module(metadata)
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false })
    const jobs = app.get(Jobs, { strict: false })
    const running = jobs.run(50)
    await until(() => jobs.signal !== undefined, { description: 'the method runs' })
    await app.close()
    expect(await running).toBe(true)
    expect(jobs.signal?.aborted).toBe(false)
    expect(await getRejection(jobs.run(0))).toMatchObject({ code: 'LOCK_CLOSED' })
  })
})

test('without drainMs, shutdown aborts the method’s signal immediately', async () => {
  @Module({ imports: [HalocksmithModule.forRoot({ store: new TestStore() })], providers: [Database, Jobs] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false })
  const jobs = app.get(Jobs)
  const running = jobs.runUntilAborted()
  await until(() => jobs.signal !== undefined, { description: 'the method runs' })
  const closed = app.close()
  expect(await running).toBe(true)
  await closed
})

test('a shutdown hook gets LOCK_CLOSED for a busy lock, and can still acquire free ones', async () => {
  const store = new TestStore()
  const other = createLocksmith({ store })
  await other.acquire('busy')
  const results: string[] = []
  @Injectable()
  class Worker {
    constructor(@InjectLocksmith() private readonly locksmith: Locksmith) {}

    async onModuleDestroy(): Promise<void> {
      results.push((await getRejection(this.locksmith.acquire('busy'))).code)
      results.push(await this.locksmith.using('free', () => 'granted'))
    }
  }
  @Module({ imports: [HalocksmithModule.forRoot({ store })], providers: [Worker] })
  class AppModule {}
  await (await NestFactory.createApplicationContext(AppModule, { logger: false })).close()
  expect(results).toEqual(['LOCK_CLOSED', 'granted'])
  await other.close()
})

describe('on a client that another provider owns', () => {
  const redis = useRedis()

  test('releases the lock before the provider closes the client', async () => {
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
    await until(() => jobs.signal !== undefined, { description: 'the method runs' })
    await app.close()
    expect(await running).toBe(true)
    await redis.expectOnlyTokens()
    await eventually(async () => expect(await redis.clientList()).toEqual([]))
  })
})
