/** A deadline that only catches hangs. Speed is measured in `bench/`. */

/** Shorter than the default lease of 30 s, so a lock that is acquired within this time did not wait for such a lease to expire. */
export const HANG_MS = 20_000

/** Resolves or rejects as `promise` does. Rejects if that has not happened after {@link HANG_MS}. */
export async function settles<T>(promise: Promise<T>): Promise<T> {
  // Created here, so that its stack shows the caller.
  const error = new Error(`not settled within ${HANG_MS} ms`)
  let timer: NodeJS.Timeout | undefined
  const timeout = new Promise<never>((_, reject) => {
    timer = setTimeout(reject, HANG_MS, error)
  })
  try {
    return await Promise.race([promise, timeout])
  } finally {
    clearTimeout(timer)
  }
}
