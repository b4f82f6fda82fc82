/** The options of `HalocksmithModule`, which follow the conventions of Nest's own modules. */

import type { InjectionToken, ModuleMetadata, OptionalFactoryDependency, Type } from '@nestjs/common'
import type { CloseOptions, LocksmithOptions } from '../api.js'

/** The options that a factory returns: those of `createLocksmith()` and of `close()`. */
export interface LocksmithSource extends LocksmithOptions, CloseOptions {}

/** Options that control how the provider is registered. */
interface RegistrationOptions {
  /** A name for this `Locksmith` instance, if the application has several: `@InjectLocksmith('reports')`. */
  locksmith?: string | undefined
  /** Makes the instance available to all modules. If `false`, only modules that import this module can inject it. @default true */
  isGlobal?: boolean | undefined
}

/** Options for `HalocksmithModule.forRoot()`. */
export interface HalocksmithModuleOptions extends LocksmithSource, RegistrationOptions {}

/** A class that creates the options, for `useClass` and `useExisting`. */
export interface LocksmithOptionsFactory {
  /** Returns the options. Called once, when the application starts. */
  createLocksmithOptions(): LocksmithSource | Promise<LocksmithSource>
}

/** Options for `HalocksmithModule.forRootAsync()`. Set exactly one of `useFactory`, `useClass` and `useExisting`. */
export interface HalocksmithAsyncOptions extends RegistrationOptions {
  /** The modules that export the providers that the factory needs. @default [] */
  imports?: ModuleMetadata['imports']
  /** The providers to pass to `useFactory` as arguments. @default [] */
  inject?: (InjectionToken | OptionalFactoryDependency)[]
  /** A function that returns the options. */
  // biome-ignore lint/suspicious/noExplicitAny: the argument types depend on `inject`, and cannot be inferred from it
  useFactory?: (...args: any[]) => LocksmithSource | Promise<LocksmithSource>
  /** A class that creates the options. Nest instantiates it. */
  useClass?: Type<LocksmithOptionsFactory>
  /** An existing provider that creates the options. */
  useExisting?: InjectionToken<LocksmithOptionsFactory>
}
