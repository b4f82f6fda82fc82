// An application with several modules that each have their own locksmith. It runs on every supported NestJS version, because the versions
// identify modules differently.

import assert from 'node:assert/strict'
import { Dependencies, Injectable, Module, type ModuleMetadata } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import type { Locksmith } from 'halocksmith'
import { currentLock, getLocksmithToken, HalocksmithModule, InjectLocksmith, Locked, type LocksmithSource } from 'halocksmith/nestjs'

type Imports = NonNullable<ModuleMetadata['imports']>

@Injectable()
class Config {
  of(prefix: string): LocksmithSource {
    return { url: process.env.REDIS_URL, prefix }
  }
}

@Module({ providers: [Config], exports: [Config] })
class ConfigModule {}

/** Creates a module with a service that uses a lock. Returns the module and the service's injection token. */
function feature(imports: Imports): [module: new () => object, service: new (locksmith: Locksmith) => Service] {
  @Injectable()
  @InjectLocksmith()
  @Dependencies(getLocksmithToken())
  class Feature extends Service {}
  @Module({ imports, providers: [Feature] })
  class FeatureModule {}
  return [FeatureModule, Feature]
}

class Service {
  constructor(readonly locksmith: Locksmith) {}

  @Locked('job')
  async job(): Promise<number> {
    return (await this.locksmith.query({ name: currentLock().name })).held.length
  }
}

const isGlobal = false
const url = process.env.REDIS_URL
const shared = HalocksmithModule.forRoot({ isGlobal, url, prefix: 'shared:' })
const useFactory = (prefix: string) => (config: Config) => config.of(prefix)
const async = (prefix: string) =>
  HalocksmithModule.forRootAsync({ isGlobal, imports: [ConfigModule], inject: [Config], useFactory: useFactory(prefix) })

const features = [
  feature([HalocksmithModule.forRoot({ isGlobal, url, prefix: 'shop:' })]),
  feature([HalocksmithModule.forRoot({ isGlobal, url, prefix: 'stock:' })]),
  feature([async('orders:')]),
  feature([async('reports:')]),
  feature([shared]),
  feature([shared]),
]

@Module({ imports: features.map(([module]) => module) })
class AppModule {}

async function main(): Promise<void> {
  for (const moduleIdGeneratorAlgorithm of ['reference', 'deep-hash'] as const) {
    const options = { logger: false, abortOnError: false, moduleIdGeneratorAlgorithm } as const
    const app = await NestFactory.createApplicationContext(AppModule, options)
    const services = features.map(([, service]) => app.get(service, { strict: false }))
    const locksmiths = services.map(({ locksmith }) => locksmith)
    assert.equal(new Set(locksmiths).size, 5)
    assert.equal(locksmiths[4], locksmiths[5])
    // All can hold the lock at once, except for the two modules that share a locksmith.
    const locks = await Promise.all(locksmiths.map((locksmith) => locksmith.tryAcquire('a')))
    assert.deepEqual(
      locks.map((lock) => lock !== null),
      [true, true, true, true, true, false],
    )
    for (const service of services) assert.equal(await service.job(), 1)
    await app.close()
    for (const service of services) await assert.rejects(service.job(), { code: 'LOCK_CLOSED' })
  }
  console.log('done')
}

void main()
