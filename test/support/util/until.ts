import { setTimeout as delay } from 'node:timers/promises'

export interface UntilOptions {
  /** Describes the condition in the error message, such as 'the lock is free'. */
  description?: string
  /** Default: 5,000. On a slow or stalled machine the timeout is extended, by a factor of at most {@link MAX_SLOWDOWN}. */
  timeoutMs?: number
  /** The polling interval. Default: 5. */
  intervalMs?: number
}

/** Timeouts assume a machine that runs at normal speed. This is the maximum slowdown that they tolerate. */
const MAX_SLOWDOWN = 5

/** Unless the machine is slow, one poll takes no longer than the interval plus this time. */
const POLL_OVERHEAD_MS = 20

type Truthy<T> = Exclude<T, false | 0 | '' | null | undefined>

/**
 * Polls a condition and resolves to its first truthy value. Use it when there is no event to await: a fixed sleep proves nothing.
 *
 * @throws Error after `timeoutMs`, with the description and the last value; errors from the condition are rethrown immediately
 */
export async function until<T>(condition: () => T | Promise<T>, options: UntilOptions = {}): Promise<Truthy<T>> {
  const { description = `${condition}`, timeoutMs = 5_000, intervalMs = 5 } = options
  const startedMs = performance.now()
  let lastMs = startedMs
  let countedMs = 0
  for (;;) {
    const value = await condition()
    if (value) return value as Truthy<T>
    const nowMs = performance.now()
    countedMs += Math.min(nowMs - lastMs, intervalMs + POLL_OVERHEAD_MS)
    lastMs = nowMs
    if (countedMs > timeoutMs || nowMs - startedMs > timeoutMs * MAX_SLOWDOWN) {
      throw new Error(`timed out after ${timeoutMs} ms: ${description}; last value: ${formatValue(value)}`)
    }
    await delay(intervalMs)
  }
}

/**
 * Retries `assertion` until it does not throw, and resolves to its result.
 *
 * @throws Error after `timeoutMs`, with the last error as its cause and in its message
 */
export async function eventually<T>(assertion: () => T | Promise<T>, options: UntilOptions = {}): Promise<T> {
  let lastError: unknown
  const result = await until(
    async () => {
      try {
        return { value: await assertion() }
      } catch (error) {
        lastError = error
        return null
      }
    },
    { description: 'no error', ...options },
  ).catch((timeout: Error) => {
    throw new Error(
      `${timeout.message.split('; last value:')[0]}; last error: ${lastError instanceof Error ? lastError.message : lastError}`,
      {
        cause: lastError,
      },
    )
  })
  return result.value
}

function formatValue(value: unknown): string {
  return typeof value === 'object' ? JSON.stringify(value) : String(value)
}
