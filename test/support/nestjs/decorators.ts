// An application that compiles with both legacy and standard decorators, and runs on every supported NestJS version. Standard decorators
// cannot decorate parameters, so it declares its dependencies with @Dependencies.

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { Dependencies, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import type { Locksmith } from 'halocksmith'
import { currentLock, getLocksmithToken, HalocksmithModule, InjectLocksmith, Locked } from 'halocksmith/nestjs'

/** Closes in the first shutdown hook. One instance is near the root module and one far from it, as NestJS versions start at either end. */
@Injectable()
class Database {
  isOpen = true

  onModuleDestroy(): void {
    this.isOpen = false
  }
}

@Injectable()
class Files extends Database {}

@Module({ providers: [Database], exports: [Database] })
class DatabaseModule {}

@Module({ imports: [DatabaseModule], exports: [DatabaseModule] })
class StorageModule {}

@Injectable()
@InjectLocksmith()
@Dependencies(Database, Files, getLocksmithToken())
class Invoices {
  isRunning = false

  constructor(
    readonly database: Database,
    readonly files: Files,
    readonly locksmith: Locksmith,
  ) {}

  @Locked('invoice:{0.id}')
  async pay(invoice: { id: number }): Promise<string> {
    assert.equal(this.isRunning, false)
    this.isRunning = true
    await sleep(20)
    this.isRunning = false
    assert.ok(this.database.isOpen && this.files.isOpen, 'a dependency was closed while the method ran')
    return `${currentLock().name} ${invoice.id}`
  }

  @Locked((id: string) => `report:${id}`, { skipIfBusy: true })
  async report(id: string): Promise<string | undefined> {
    return id
  }
}

@Injectable()
class Special extends Invoices {
  @Locked('special')
  async special(): Promise<string> {
    return currentLock().name
  }
}

@Module({
  imports: [HalocksmithModule.forRoot({ url: process.env.REDIS_URL, drainMs: 10_000 }), StorageModule],
  providers: [Files, Invoices, Special],
})
class AppModule {}

async function main(): Promise<void> {
  const start = () => NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  const [a, b] = [await start(), await start()]
  const [invoices, otherInvoices] = [a.get(Invoices), b.get(Invoices)]
  assert.notEqual(invoices.locksmith, otherInvoices.locksmith)
  assert.equal(await a.get(Special).special(), 'special')
  assert.equal(Invoices.prototype.pay.name, 'pay')

  await otherInvoices.locksmith.using('report:1', async () => assert.equal(await invoices.report('1'), undefined))
  assert.equal(await invoices.report('1'), '1')
  await assert.rejects(invoices.pay({} as { id: number }), { code: 'LOCK_OPTION' })

  const paid = [invoices.pay({ id: 7 }), invoices.pay({ id: 7 })]
  assert.deepEqual(await Promise.all(paid), ['invoice:7 7', 'invoice:7 7'])
  const last = invoices.pay({ id: 7 })
  while (!invoices.isRunning) await sleep(1)
  await a.close()
  assert.equal(await last, 'invoice:7 7')
  await assert.rejects(invoices.pay({ id: 7 }), { code: 'LOCK_CLOSED' })
  await b.close()
  console.log('done')
}

void main()
