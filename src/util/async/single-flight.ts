/** Deduplicates concurrent calls of an async function. */

/** Wraps `task` so that all calls share its promise while it is pending, whatever their arguments. A later call runs `task` again. */
export function singleFlight<Args extends unknown[], T>(task: (...args: Args) => Promise<T>): (...args: Args) => Promise<T> {
  let pending: Promise<T> | undefined
  return (...args) => {
    pending ??= task(...args).finally(() => {
      pending = undefined
    })
    return pending
  }
}
