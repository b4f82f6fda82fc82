/** Tracks running work as a set of promises, which a caller can await together. */

/** Adds a promise to the set. The returned function resolves and removes it. */
export function addPending(pending: Set<Promise<void>>): () => void {
  let resolve = () => {}
  const promise = new Promise<void>((settle) => {
    resolve = settle
  })
  pending.add(promise)
  return () => {
    pending.delete(promise)
    resolve()
  }
}
