// A web service that is redeployed under load: SIGTERM, a grace period until requests stop, then shutdown. It runs on every supported
// NestJS version, with both Express and Fastify.

import assert from 'node:assert/strict'
import { get } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { Controller, Dependencies, Get, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import type { Locksmith, Mutex } from 'halocksmith'
import { getLocksmithToken, HalocksmithModule, InjectLocksmith, Locked } from 'halocksmith/nestjs'

/** Closes its connection in the first shutdown hook, as many providers do. */
@Injectable()
class EarlyDatabase {
  isOpen = true

  onModuleDestroy(): void {
    this.isOpen = false
  }
}

/** Closes its connection in the last shutdown hook. */
@Injectable()
class Database {
  isOpen = true

  onApplicationShutdown(): void {
    this.isOpen = false
  }
}

const PATHS = ['/decorated', '/injected', '/recipe', '/acquired']

/** The responses received, in order. */
const responses: { path: string; status: number }[] = []

/** Resolves after `count` more responses on each path. */
async function waitForResponses(count: number): Promise<void> {
  const start = responses.length
  const hasResponses = (path: string) => responses.slice(start).filter((response) => response.path === path).length >= count
  while (!PATHS.every(hasResponses)) await sleep(5)
}

/** Delays the shutdown while the load balancer keeps sending requests. */
@Injectable()
class GracePeriod {
  beforeApplicationShutdown(): Promise<void> {
    return waitForResponses(5)
  }
}

@Controller()
@InjectLocksmith()
@Dependencies(Database, getLocksmithToken())
class Orders {
  private readonly mutex: Mutex

  constructor(
    private readonly database: Database,
    private readonly locksmith: Locksmith,
  ) {
    this.mutex = locksmith.mutex('order')
  }

  @Get('decorated')
  @Locked('order', { reentrant: true })
  async decorated(): Promise<string> {
    await sleep(2)
    return this.inner()
  }

  @Locked('order', { reentrant: true })
  async inner(): Promise<string> {
    return this.respond()
  }

  @Get('injected')
  injected(): Promise<string> {
    return this.locksmith.using('order', () => this.respond())
  }

  @Get('recipe')
  recipe(): Promise<string> {
    return this.mutex.using(() => this.respond())
  }

  @Get('acquired')
  async acquired(): Promise<string> {
    const lock = await this.locksmith.acquire('order')
    try {
      return await this.respond()
    } finally {
      assert.ok((await lock.release()).released)
    }
  }

  private async respond(): Promise<string> {
    await sleep(2)
    assert.ok(this.database.isOpen, 'the database was closed during a request')
    return 'ok'
  }
}

@Injectable()
@InjectLocksmith()
@Dependencies(EarlyDatabase)
class Jobs {
  constructor(private readonly database: EarlyDatabase) {}

  @Locked('job')
  async run(): Promise<boolean> {
    await sleep(300)
    return this.database.isOpen
  }
}

@Module({
  imports: [HalocksmithModule.forRoot({ url: process.env.REDIS_URL, drainMs: 10_000 })],
  controllers: [Orders],
  providers: [Database, EarlyDatabase, GracePeriod, Jobs],
})
class AppModule {}

/** Sends requests sequentially until the server stops accepting them. */
async function sendRequests(port: number, path: string): Promise<void> {
  for (;;) {
    const status = await new Promise<number | undefined>((resolve) => {
      const request = get({ host: '127.0.0.1', port, path, agent: false }, (reply) => {
        reply.resume().on('end', () => resolve(reply.statusCode))
      })
      request.on('error', () => resolve(undefined))
    })
    // Fastify responds with 503 to requests that arrive while it is closing.
    if (status === undefined || (process.env.FASTIFY && status === 503)) return
    responses.push({ path, status })
  }
}

async function main(): Promise<void> {
  const { FastifyAdapter } = process.env.FASTIFY ? await import('@nestjs/platform-fastify' as string) : {}
  const options = { logger: false } as const
  const app = await (FastifyAdapter ? NestFactory.create(AppModule, new FastifyAdapter(), options) : NestFactory.create(AppModule, options))
  app.enableShutdownHooks()
  await app.listen(0, '127.0.0.1')
  const { port } = app.getHttpServer().address() as AddressInfo
  const clients = Promise.all([...PATHS, ...PATHS].map((path) => sendRequests(port, path)))
  await waitForResponses(1)

  // NestJS raises the signal again after it has closed the application. A signal listener alone does not keep the process alive.
  const keepAlive = setInterval(() => {}, 1_000)
  const closed = new Promise<void>((resolve) => {
    process.once('SIGTERM', () => process.once('SIGTERM', () => resolve()))
  })
  const job = app.get(Jobs).run()
  process.kill(process.pid, 'SIGTERM')
  await Promise.all([closed, clients])
  clearInterval(keepAlive)
  assert.equal(await job, true, 'the database was closed before the locked method finished')
  assert.deepEqual(
    responses.filter(({ status }) => status !== 200),
    [],
  )
  console.log('done')
}

void main()
