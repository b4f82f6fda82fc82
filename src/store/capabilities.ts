/** Tells which optional arguments a store supports. See {@link LockStore.capabilities}. */

import type { LockStore } from './store.js'

/** Whether `forceRelease` accepts a holder id. Otherwise it would remove all holders. */
export function supportsReleaseByHolder({ capabilities, forceRelease }: LockStore): boolean {
  return acceptsSecondArgument(forceRelease, capabilities?.releaseByHolder)
}

/** Whether `forget` accepts the expected result. Otherwise it would invalidate any cached result. */
export function supportsConditionalForget({ capabilities, forget }: LockStore): boolean {
  return forget !== undefined && acceptsSecondArgument(forget, capabilities?.conditionalForget)
}

/**
 * A store without a declaration indicates support by its parameter count. A store may also inherit the declaration from a MemoryStore that
 * it extends or wraps, so a method with exactly one parameter overrides the declaration.
 */
function acceptsSecondArgument({ length }: { readonly length: number }, isDeclared: boolean | undefined): boolean {
  return length !== 1 && (isDeclared ?? length >= 2)
}
