/** The dynamic module that provides a `Locksmith` to a NestJS application. */

import { type DynamicModule, Module, type Provider } from '@nestjs/common'
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core'
import { checkDuration } from '../checks.js'
import { createLocksmith, LockOptionError, type Locksmith } from '../index.js'
import { createLocksmithProxy } from './locksmith-proxy.js'
import { LocksmithRotation } from './locksmith-rotation.js'
import type { HalocksmithAsyncOptions, HalocksmithModuleOptions, LocksmithOptionsFactory, LocksmithSource } from './options.js'
import { prioritizeShutdownHooks, ShutdownHooks } from './shutdown-hooks.js'
import { getLocksmithToken } from './tokens.js'

/** Injection tokens of the internal providers, which are not exported. */
const OPTIONS = 'halocksmith options'
const SHUTDOWN_HOOKS = 'halocksmith closing'
const MODULE_ID = 'halocksmith number'

/**
 * Makes each module's metadata unique. Nest 10, and later versions with `deep-hash`, deduplicate modules by their serialized metadata, and
 * different factories can have the same source text.
 */
let moduleCount = 0

/**
 * Provides a `Locksmith` instance to the application, and closes it when the application shuts down.
 *
 * @example
 * import { HalocksmithModule } from 'halocksmith/nestjs'
 * const imports = [HalocksmithModule.forRoot({ url: process.env.REDIS_URL })]
 */
// biome-ignore lint/complexity/noStaticOnlyClass: Nest's dynamic modules are classes with static methods
export class HalocksmithModule {
  /** Registers the module with options that are known at load time. */
  static forRoot(options: HalocksmithModuleOptions = {}): DynamicModule {
    const { locksmith, isGlobal } = options
    return HalocksmithModule.forRootAsync({ locksmith, isGlobal, useFactory: () => omit(options, ['locksmith', 'isGlobal']) })
  }

  /**
   * Registers the module with options that depend on other providers.
   *
   * @throws {LockOptionError} unless exactly one of `useFactory`, `useClass` and `useExisting` is set
   */
  static forRootAsync(options: HalocksmithAsyncOptions): DynamicModule {
    const token = getLocksmithToken(options.locksmith)
    moduleCount += 1
    return {
      module: HalocksmithModule,
      global: options.isGlobal ?? true,
      imports: options.imports ?? [],
      providers: [
        ...createOptionsProviders(options),
        { provide: MODULE_ID, useValue: moduleCount },
        { provide: token, useFactory: provideLocksmith, inject: [OPTIONS] },
        { provide: SHUTDOWN_HOOKS, useFactory: createHooks, inject: [token, OPTIONS, ModulesContainer, HttpAdapterHost] },
      ],
      exports: [token],
    }
  }
}
// Called as a function, because this package is compiled without decorators.
Module({})(HalocksmithModule)

function createOptionsProviders({ useFactory, useClass, useExisting, inject = [] }: HalocksmithAsyncOptions): Provider[] {
  if ([useFactory, useClass, useExisting].filter((source) => source !== undefined).length !== 1) {
    throw new LockOptionError('options', undefined, 'must have exactly one of useFactory, useClass and useExisting')
  }
  if (useFactory !== undefined) return [{ provide: OPTIONS, useFactory, inject }]
  const callFactory = (factory: LocksmithOptionsFactory) => factory.createLocksmithOptions()
  if (useExisting !== undefined) return [{ provide: OPTIONS, useFactory: callFactory, inject: [useExisting] }]
  const factoryClass = useClass as NonNullable<typeof useClass>
  return [
    { provide: factoryClass, useClass: factoryClass },
    { provide: OPTIONS, useFactory: callFactory, inject: [factoryClass] },
  ]
}

function provideLocksmith(source: LocksmithSource): Locksmith {
  if (source === undefined || source === null)
    throw new LockOptionError('options', source, 'must be an object. Check what the factory returns')
  const { drainMs = 0 } = source
  // Validate at startup, because close() would only do so at shutdown.
  checkDuration('drainMs', drainMs, 0, Math.ceil)
  const options = omit(source, ['drainMs'])
  return createLocksmithProxy(new LocksmithRotation(() => createLocksmith(options)))
}

/**
 * Copies the options without the given properties. Spread syntax would drop class getters and the methods by which a client is detected.
 */
function omit(options: object, names: readonly string[]): object {
  if (typeof options !== 'object' || !names.some((name) => name in options)) return options
  const rest = Object.fromEntries(Object.entries(options).filter(([name]) => !names.includes(name)))
  for (let proto = Object.getPrototypeOf(options); proto !== null && proto !== Object.prototype; proto = Object.getPrototypeOf(proto)) {
    for (const name of Object.getOwnPropertyNames(proto)) {
      if (names.includes(name) || name in rest) continue
      Object.defineProperty(rest, name, { get: () => (options as Record<string, unknown>)[name] })
    }
  }
  return rest
}

function createHooks(locksmith: Locksmith, { drainMs }: LocksmithSource, modules: ModulesContainer, host: HttpAdapterHost): ShutdownHooks {
  prioritizeShutdownHooks(HalocksmithModule, modules)
  return new ShutdownHooks(locksmith, drainMs, host)
}
