import type { AddressInfo } from 'node:net'
import { Controller, Get, type INestApplication, Module, Param } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { createLocksmith, type HeldLock, type Locksmith } from '../../../../src/index.js'
import { HalocksmithModule, Locked } from '../../../../src/nestjs/index.js'
import { TestStore } from '../../../../src/testing/index.js'
import { waitersOf } from '../../../support/locksmiths.js'
import { until } from '../../../support/util/until.js'

// Requests that wait for a lock while Nest waits for them, to end the server.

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
let answer: Promise<Response>

beforeEach(async () => {
  const store = new TestStore()
  @Module({ imports: [HalocksmithModule.forRoot({ store })], controllers: [Orders] })
  class AppModule {}
  app = await NestFactory.create(AppModule, { logger: false })
  await app.listen(0, '127.0.0.1')
  other = createLocksmith({ store })
  held = await other.acquire('order:7')
  const { port } = app.getHttpServer().address() as AddressInfo
  answer = fetch(`http://127.0.0.1:${port}/7`)
  await waitersOf(other, 'order:7')
})
afterEach(() => other.close())

test('the last requests get their locks', async () => {
  const closed = app.close()
  await until(() => !app.getHttpServer().listening, { what: 'the server ends', timeoutMs: 10_000 })
  await held.release()
  const { status } = await answer
  expect(status).toBe(200)
  await closed
})

test('a lock that is never free does not keep the server', async () => {
  await app.close()
  expect((await answer).status).toBe(500)
})
