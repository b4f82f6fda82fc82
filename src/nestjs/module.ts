/** The module that a NestJS application imports to get a locksmith. */

import { type DynamicModule, Module, type Provider } from '@nestjs/common'
import { HttpAdapterHost, ModulesContainer } from '@nestjs/core'
import { createLocksmith, LockOptionError, type Locksmith } from '../index.js'
import { createLocksmithProxy } from './locksmith-proxy.js'
import { LocksmithRotation } from './locksmith-rotation.js'
import type { HalocksmithAsyncOptions, HalocksmithModuleOptions, LocksmithOptionsFactory, LocksmithSource } from './options.js'
import { prioritizeShutdownHooks, ShutdownHooks } from './shutdown-hooks.js'
import { getLocksmithToken } from './tokens.js'

/** Tokens of internal providers, which are not exported. */
const OPTIONS = 'halocksmith options'
const CLOSING = 'halocksmith closing'
const NUMBER = 'halocksmith number'
const LONGEST_DRAIN_MS = 365 * 24 * 3_600_000

/**
 * A number for each module. Nest 10, and newer versions with `deep-hash`, treat modules as the same if the text of their metadata is.
 * Different factories can have the same text.
 */
let made = 0

/** Provides a locksmith to the application, and closes it when the application shuts down. */
// biome-ignore lint/complexity/noStaticOnlyClass: this is what a dynamic module is
export class HalocksmithModule {
  /** For options that are known when the program is loaded. */
  static forRoot(options: HalocksmithModuleOptions = {}): DynamicModule {
    const { locksmith, isGlobal } = options
    return HalocksmithModule.forRootAsync({ locksmith, isGlobal, useFactory: () => without(options, ['locksmith', 'isGlobal']) })
  }

  /**
   * For options that depend on other providers.
   *
   * @throws LockOptionError there is not exactly one of `useFactory`, `useClass` and `useExisting`
   */
  static forRootAsync(options: HalocksmithAsyncOptions): DynamicModule {
    const token = getLocksmithToken(options.locksmith)
    made += 1
    return {
      module: HalocksmithModule,
      global: options.isGlobal ?? true,
      imports: options.imports ?? [],
      providers: [
        ...optionsProviders(options),
        { provide: NUMBER, useValue: made },
        { provide: token, useFactory: makeLocksmith, inject: [OPTIONS] },
        { provide: CLOSING, useFactory: makeClosing, inject: [token, OPTIONS, ModulesContainer, HttpAdapterHost] },
      ],
      exports: [token],
    }
  }
}
// Called as a function, because this package is compiled without decorators.
Module({})(HalocksmithModule)

function optionsProviders({ useFactory, useClass, useExisting, inject = [] }: HalocksmithAsyncOptions): Provider[] {
  if ([useFactory, useClass, useExisting].filter((one) => one !== undefined).length !== 1) {
    throw new LockOptionError('options', undefined, 'must have exactly one of useFactory, useClass and useExisting')
  }
  if (useFactory !== undefined) return [{ provide: OPTIONS, useFactory, inject }]
  const useMade = (factory: LocksmithOptionsFactory) => factory.createLocksmithOptions()
  if (useExisting !== undefined) return [{ provide: OPTIONS, useFactory: useMade, inject: [useExisting] }]
  const made = useClass as NonNullable<typeof useClass>
  return [
    { provide: made, useClass: made },
    { provide: OPTIONS, useFactory: useMade, inject: [made] },
  ]
}

function makeLocksmith(source: LocksmithSource): Locksmith {
  // Without options, locks would silently be on the default server.
  if (source === undefined || source === null) throw new LockOptionError('options', source, 'must be an object, whoever makes them')
  const { drainMs = 0 } = source
  // Checked now, because close() would find out only when the application shuts down.
  if (!Number.isInteger(drainMs) || drainMs < 0 || drainMs > LONGEST_DRAIN_MS) {
    throw new LockOptionError('drainMs', drainMs, `must be a whole number from 0 to ${LONGEST_DRAIN_MS}`)
  }
  const options = without(source, ['drainMs'])
  return createLocksmithProxy(new LocksmithRotation(() => createLocksmith(options)))
}

/**
 * Copies the options without some members. Spread syntax would lose getters of a class, and the methods by which a client is recognized, so
 * that locks would silently be on the default server.
 */
function without(options: object, names: readonly string[]): object {
  if (typeof options !== 'object' || !names.some((name) => name in options)) return options
  const rest = Object.fromEntries(Object.entries(options).filter(([name]) => !names.includes(name)))
  for (let from = Object.getPrototypeOf(options); from !== null && from !== Object.prototype; from = Object.getPrototypeOf(from)) {
    for (const name of Object.getOwnPropertyNames(from)) {
      if (names.includes(name) || name in rest) continue
      Object.defineProperty(rest, name, { get: () => (options as Record<string, unknown>)[name] })
    }
  }
  return rest
}

function makeClosing(locksmith: Locksmith, { drainMs }: LocksmithSource, modules: ModulesContainer, host: HttpAdapterHost): ShutdownHooks {
  prioritizeShutdownHooks(HalocksmithModule, modules)
  return new ShutdownHooks(locksmith, drainMs, host)
}
