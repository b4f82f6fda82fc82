import type { AddressInfo } from 'node:net'
import { Controller, Get, type INestApplication, Module, Param } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../src/index.js'
import { HalocksmithModule, Locked } from '../../src/nestjs/index.js'
import { TestStore } from '../../src/testing/index.js'
import { waitForWaiters } from '../support/locksmiths.js'
import { until } from '../support/util/until.js'

// Requests that are waiting for a lock while Nest waits for them in order to close the server.

@Controller()
class Orders {
  @Get(':id')
  @Locked('order:{0}')
  async get(@Param('id') id: string): Promise<string> {
    return id
  }
}

let app: INestApplication
let other: Locksmith
let held: HeldLock
let response: Promise<Response>

beforeEach(async () => {
  const store = new TestStore()
  @Module({ imports: [HalocksmithModule.forRoot({ store })], controllers: [Orders] })
  class AppModule {}
  app = await NestFactory.create(AppModule, { logger: false })
  await app.listen(0, '127.0.0.1')
  other = createLocksmith({ store })
  held = await other.acquire('order:7')
  const { port } = app.getHttpServer().address() as AddressInfo
  response = fetch(`http://127.0.0.1:${port}/7`)
  await waitForWaiters(other, 'order:7')
})
afterEach(() => other.close())

test('requests in flight still acquire their locks during shutdown', async () => {
  const closed = app.close()
  await until(() => !app.getHttpServer().listening, { description: 'the server stops listening', timeoutMs: 10_000 })
  await held.release()
  const { status } = await response
  expect(status).toBe(200)
  await closed
})

test('a lock that is never released does not block shutdown', async () => {
  await app.close()
  expect((await response).status).toBe(500)
})
