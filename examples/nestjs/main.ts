import { setTimeout as sleep } from 'node:timers/promises'
import { Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { currentLock, HalocksmithModule, Locked } from 'halocksmith/nestjs'

@Injectable()
class Invoices {
  /** Only one process at a time can send a given invoice. */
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
  // On shutdown, running methods have 10 seconds to finish.
  imports: [HalocksmithModule.forRoot({ url: process.env.REDIS_URL, drainMs: 10_000 })],
  providers: [Invoices],
})
class AppModule {}

async function main(): Promise<void> {
  const app = await NestFactory.createApplicationContext(AppModule)
  app.enableShutdownHooks() // also shuts down on SIGTERM
  await app.get(Invoices).send(42)
  await app.close()
}

void main()
