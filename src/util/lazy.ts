/** Loads modules at their first use, so that a program does not pay for the stores and adapters that it does not use. */

const pending: (() => unknown)[] = []

/**
 * Returns a function that loads a module at its first call. Unlike `import()` it is synchronous, as `createLocksmith` is.
 *
 * @param load `() => require('./module.js')` with a literal path, which bundlers can follow
 */
export function lazy<Module>(load: () => Module): () => Module {
  let loaded: Module | undefined
  const get = (): Module => (loaded ??= load())
  pending.push(get)
  return get
}

/**
 * In Jest, loads all lazy modules now. After `jest.resetModules()`, a module would be loaded with error classes of its own, and not with
 * those that the program has imported. Only entry points call this, when the modules that they import have finished loading.
 */
export function preloadInJest(): void {
  if (process.env.JEST_WORKER_ID === undefined) return
  // Each module may add more.
  while (pending.length > 0) pending.shift()?.()
}
