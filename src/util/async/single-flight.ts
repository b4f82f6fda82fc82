/** Deduplicates concurrent calls of an async function. */

/** Wraps `task` so that all calls share its promise while it is pending. The first call after it has settled runs `task` again. */
export function singleFlight<T>(task: () => Promise<T>): () => Promise<T> {
  let pending: Promise<T> | undefined
  return () => {
    pending ??= task().finally(() => {
      pending = undefined
    })
    return pending
  }
}
