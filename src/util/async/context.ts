/**
 * Async contexts. Programs keep the id of a request in an AsyncLocalStorage, and everything that the request starts has that id: also a
 * connection or timer that later serves other requests. So shared work runs {@link runOutsideContext} of all contexts, and a caller's code runs
 * {@link runInContext} the context in which it was given to us.
 */

import { AsyncResource } from 'node:async_hooks'

/** A context; as a WeakRef, it exists only as long as something else keeps it. */
export type AsyncContext = AsyncResource | WeakRef<AsyncResource> | undefined

/** Carries a context and nothing else. Jest's `--detectOpenHandles` reports every resource that does not say so with `hasRef`. */
class ContextResource extends AsyncResource {
  constructor() {
    super('halocksmith')
  }

  hasRef(): boolean {
    return false
  }
}

const nowhere = emptied(new ContextResource())
const kept = new WeakMap<object, AsyncResource>()

/** The present context. */
export function captureContext(): AsyncResource {
  return new ContextResource()
}

/** Lets the context exist as long as `owner` does. */
export function tieContextTo(owner: object, context: AsyncContext): AsyncContext {
  if (!(context instanceof AsyncResource)) return context
  kept.set(owner, context)
  return new WeakRef(context)
}

/** Runs `work` in a context, or outside of all if that is gone. */
export function runInContext<T>(context: AsyncContext, work: () => T): T {
  const found = context instanceof AsyncResource ? context : context?.deref()
  return found === undefined ? runOutsideContext(work) : found.runInAsyncScope(work)
}

/** Runs `work` outside of all contexts. */
export function runOutsideContext<T>(work: () => T): T {
  // In a new resource each time, because `enterWith()` changes the context in which it is called.
  return nowhere.runInAsyncScope(() => new ContextResource().runInAsyncScope(work))
}

/** The same functions, each running outside of all contexts. */
export function bindOutsideContext<T extends object>(functions: T): T {
  const each =
    (fn: (...args: unknown[]) => unknown) =>
    (...args: unknown[]) =>
      runOutsideContext(() => fn(...args))
  return Object.fromEntries(Object.entries(functions).map(([name, fn]) => [name, each(fn)])) as T
}

/**
 * Removes the context from a resource. Node always gives it the present one, and this module may be loaded during the first request. The
 * context is in the symbol properties that are no numbers: one for each storage, or one for all from Node 24 on.
 */
function emptied(resource: AsyncResource): AsyncResource {
  for (const key of Object.getOwnPropertySymbols(resource)) {
    if (typeof Reflect.get(resource, key) !== 'number') Reflect.set(resource, key, undefined)
  }
  return resource
}
