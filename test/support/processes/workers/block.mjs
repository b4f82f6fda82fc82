// @ts-check

const neverNotified = new Int32Array(new SharedArrayBuffer(4))

/**
 * Blocks the event loop like a long computation, but without using the CPU.
 *
 * @param {number} ms the minimum duration
 * @param {() => boolean} [isDone] keeps blocking until this returns true, for at most 30 s
 */
export function block(ms, isDone = () => true) {
  const startMs = performance.now()
  for (let remainingMs = ms; remainingMs > 0; remainingMs = startMs + ms - performance.now()) Atomics.wait(neverNotified, 0, 0, remainingMs)
  while (!isDone() && performance.now() < startMs + 30_000) Atomics.wait(neverNotified, 0, 0, 5)
}
