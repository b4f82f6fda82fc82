// @ts-check
/** The lock types that a test can request from a worker. */

/**
 * @typedef {object} LockSpec
 * @property {'mutex' | 'semaphore' | 'read' | 'write'} kind
 * @property {number} [limit] a semaphore's total number of permits
 * @property {number} [permits] number of semaphore permits to acquire; default 1
 */

/**
 * Returns the lock primitive for `name`. Without a recipe it uses the locksmith's own methods, which also accept multiple names.
 *
 * @param {any} locksmith
 * @param {string | string[]} name
 * @param {LockSpec} [recipe]
 * @returns {{ acquire(options: object): Promise<any>, tryAcquire(options: object): Promise<any> }}
 */
export function getPrimitive(locksmith, name, recipe) {
  switch (recipe?.kind) {
    case 'mutex':
      return locksmith.mutex(name)
    case 'semaphore':
      return locksmith.semaphore(name, recipe.limit)
    case 'read':
      return locksmith.readWriteLock(name).read
    case 'write':
      return locksmith.readWriteLock(name).write
    default:
      return {
        acquire: (options) => locksmith.acquire(name, options),
        tryAcquire: (options) => locksmith.tryAcquire(name, options),
      }
  }
}

/**
 * @param {ReturnType<typeof getPrimitive>} lock
 * @param {'acquire' | 'tryAcquire'} method
 * @param {LockSpec | undefined} recipe
 * @param {object} options
 */
export function acquireFrom(lock, method, recipe, options) {
  return lock[method](recipe?.permits === undefined ? options : { ...options, permits: recipe.permits })
}

/**
 * Returns a claim's exclusivity and number of permits, as recorded in the history.
 *
 * @param {LockSpec | undefined} recipe
 */
export function getLockMode(recipe) {
  const exclusive = recipe?.kind !== 'semaphore' && recipe?.kind !== 'read'
  return { exclusive, permits: recipe?.permits ?? 1 }
}
