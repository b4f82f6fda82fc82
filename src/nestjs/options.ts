/** Options of the module. They have the same forms as those of Nest's own modules. */

import type { InjectionToken, ModuleMetadata, OptionalFactoryDependency, Type } from '@nestjs/common'
import type { CloseOptions, LocksmithOptions } from '../index.js'

/** What a factory returns: the options of `createLocksmith` and of its `close`. */
export interface LocksmithSource extends LocksmithOptions, CloseOptions {}

/** Which locksmith it is, and who can inject it. */
interface RegistrationOptions {
  /** The name of this locksmith, if the application has several: `@InjectLocksmith('reports')`. Default: none. */
  locksmith?: string | undefined
  /** Whether all modules can inject the locksmith. If not, only those that import this module can. Default true. */
  isGlobal?: boolean | undefined
}

/** Options of `HalocksmithModule.forRoot`. */
export interface HalocksmithModuleOptions extends LocksmithSource, RegistrationOptions {}

/** A class that makes the options, for `useClass` and `useExisting`. */
export interface LocksmithOptionsFactory {
  /** Called once, when the application starts. */
  createLocksmithOptions(): LocksmithSource | Promise<LocksmithSource>
}

/** Options of `HalocksmithModule.forRootAsync`: exactly one of `useFactory`, `useClass` and `useExisting`. */
export interface HalocksmithAsyncOptions extends RegistrationOptions {
  /** Modules whose providers the factory needs. Default: none. */
  imports?: ModuleMetadata['imports']
  /** The providers that `useFactory` gets as arguments. Default: none. */
  inject?: (InjectionToken | OptionalFactoryDependency)[]
  /** Makes the options. */
  // biome-ignore lint/suspicious/noExplicitAny: what it gets is as `inject` says, which types can't follow
  useFactory?: (...args: any[]) => LocksmithSource | Promise<LocksmithSource>
  /** A class that makes the options. Nest creates an object of it. */
  useClass?: Type<LocksmithOptionsFactory>
  /** An existing provider that makes the options. */
  useExisting?: InjectionToken<LocksmithOptionsFactory>
}
