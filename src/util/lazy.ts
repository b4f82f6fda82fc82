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
 * Under Jest, loads all lazy modules eagerly. A module loaded after `jest.resetModules()` would get its own copies of the error classes,
 * not the ones that the application imported. Only entry points call this function, after their imports have finished loading.
 */
export function preloadInJest(): void {
  if (process.env.JEST_WORKER_ID === undefined) return
  // Loading a module may register more lazy modules.
  while (pending.length > 0) pending.shift()?.()
}
