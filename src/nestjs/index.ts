/** `halocksmith/nestjs`: a NestJS module that provides a `Locksmith` and closes it on shutdown, and the `@Locked` method decorator. */

export type { LockNames } from './lock-names.js'
export { currentLock, type LockableMethod, Locked, type LockedDecorator, type LockedOptions } from './locked.js'
export { HalocksmithModule } from './module.js'
export type { HalocksmithAsyncOptions, HalocksmithModuleOptions, LocksmithOptionsFactory, LocksmithSource } from './options.js'
export { getLocksmithToken, InjectLocksmith, type InjectLocksmithDecorator } from './tokens.js'
