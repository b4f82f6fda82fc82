/**
 * `halocksmith/nestjs`: a module that provides a locksmith to a NestJS application and closes it at the right time, and a decorator for
 * methods that run under a lock.
 */

export { currentLock } from './current-lock.js'
export type { LockNames } from './lock-names.js'
export { type LockableMethod, Locked, type LockedDecorator, type LockedOptions } from './locked.js'
export { HalocksmithModule } from './module.js'
export type { HalocksmithAsyncOptions, HalocksmithModuleOptions, LocksmithOptionsFactory, LocksmithSource } from './options.js'
export { getLocksmithToken, InjectLocksmith, type InjectLocksmithDecorator } from './tokens.js'
