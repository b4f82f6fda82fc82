import type { AddressInfo } from 'node:net'
import { type ArgumentsHost, Catch, ConflictException, Controller, Get, Header, Module, Param } from '@nestjs/common'
import { APP_FILTER, BaseExceptionFilter, NestFactory } from '@nestjs/core'
import { expect, test } from 'vitest'
import { createLocksmith, LockTimeoutError } from '../../src/index.js'
import { currentLock, HalocksmithModule, Locked } from '../../src/nestjs/index.js'
import { useRedis } from '../support/servers/redis.js'

const redis = useRedis()

/** Nest stores routes as metadata on the methods, which must survive either decorator order. */
@Controller('invoices')
class Invoices {
  private running = 0

  @Get(':id/below')
  @Header('x-below', 'yes')
  @Locked('invoice:{0}')
  below(@Param('id') id: string): Promise<object> {
    return this.work(id)
  }

  @Locked('invoice:{0}')
  @Header('x-above', 'yes')
  @Get(':id/above')
  above(@Param('id') id: string): Promise<object> {
    return this.work(id)
  }

  private async work(id: string): Promise<object> {
    const concurrency = ++this.running
    await new Promise((resolve) => setTimeout(resolve, 5))
    this.running--
    return { id, lock: currentLock().name, concurrency }
  }
}

test('locks HTTP routes on a Redis server', async () => {
  @Module({ imports: [HalocksmithModule.forRoot({ url: redis.url })], controllers: [Invoices] })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false })
  await app.listen(0, '127.0.0.1')
  try {
    const { port } = app.getHttpServer().address() as AddressInfo
    const request = (route: string) => fetch(`http://127.0.0.1:${port}/invoices/7/${route}`)
    const replies = await Promise.all(['below', 'above', 'below', 'above'].map(request))
    expect(replies.map(({ headers }) => [headers.get('x-below'), headers.get('x-above')])).toEqual([
      ['yes', null],
      [null, 'yes'],
      ['yes', null],
      [null, 'yes'],
    ])
    for (const reply of replies) expect(await reply.json()).toEqual({ id: '7', lock: 'invoice:7', concurrency: 1 })
  } finally {
    await app.close()
  }
  await redis.expectOnlyTokens()
})

test('an exception filter can map a busy lock to a custom response', async () => {
  @Catch(LockTimeoutError)
  class BusyFilter extends BaseExceptionFilter {
    override catch(error: LockTimeoutError, host: ArgumentsHost): void {
      super.catch(new ConflictException('The report is being generated.', { cause: error }), host)
    }
  }
  @Controller()
  class Reports {
    @Get()
    @Locked('report', { waitMs: 0 })
    async get(): Promise<string> {
      return 'a report'
    }
  }
  const providers = [{ provide: APP_FILTER, useClass: BusyFilter }]
  @Module({ imports: [HalocksmithModule.forRoot({ url: redis.url })], controllers: [Reports], providers })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false })
  await app.listen(0, '127.0.0.1')
  const other = createLocksmith({ url: redis.url })
  try {
    const lock = await other.acquire('report')
    const reply = await fetch(await app.getUrl())
    expect([reply.status, await reply.json()]).toMatchObject([409, { message: 'The report is being generated.' }])
    await lock.release()
    expect((await fetch(await app.getUrl())).status).toBe(200)
  } finally {
    await other.close()
    await app.close()
  }
})
