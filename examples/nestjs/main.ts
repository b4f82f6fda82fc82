import { setTimeout as sleep } from 'node:timers/promises'
import { Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { currentLock, HalocksmithModule, Locked } from 'halocksmith/nestjs'

@Injectable()
class Invoices {
  /** Of all processes, one at a time sends the same invoice. */
  @Locked('invoice:{0}')
  async send(id: number): Promise<void> {
    for (const page of [1, 2, 3]) {
      currentLock().assertHeld() // throws if the lock was lost
      console.log(`invoice ${id}, page ${page}`)
      await sleep(200)
    }
  }
}

@Module({
  // When the application is closed, methods that run may finish for ten seconds.
  imports: [HalocksmithModule.forRoot({ url: process.env.REDIS_URL, drainMs: 10_000 })],
  providers: [Invoices],
})
class AppModule {}

async function main(): Promise<void> {
  const app = await NestFactory.createApplicationContext(AppModule)
  app.enableShutdownHooks() // closes it on SIGTERM, too
  await app.get(Invoices).send(42)
  await app.close()
}

void main()
