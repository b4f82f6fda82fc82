import { readFileSync } from 'node:fs'

/** Interval of the timer that detects stalls. */
const INTERVAL_MS = 10

/** The unit of the CPU times in `/proc/stat`. */
const TICK_MS = 10

/**
 * Runs `work` and measures for how long this process, and so probably the machine, stalled meanwhile. Reports the CPU steal time instead
 * if that is higher, because a hypervisor may have stalled only another process. Bounds such as "within 250 ms" assume a machine that does
 * not stall.
 */
export async function measureStall<T>(work: () => Promise<T>): Promise<{ result: T; stallMs: number }> {
  const stealBeforeMs = readStealMs()
  let stallMs = 0
  let lastMs = performance.now()
  const sample = () => {
    const nowMs = performance.now()
    // A timer is often late by one more interval.
    stallMs += Math.max(0, nowMs - lastMs - 2 * INTERVAL_MS)
    lastMs = nowMs
  }
  const timer = setInterval(sample, INTERVAL_MS)
  try {
    const result = await work()
    sample()
    return { result, stallMs: Math.max(stallMs, readStealMs() - stealBeforeMs) }
  } finally {
    clearInterval(timer)
  }
}

/** Returns the CPU steal time since boot, or 0 if the system does not report it. */
function readStealMs(): number {
  try {
    const [, , , , , , , , steal] = readFileSync('/proc/stat', 'utf8').split(/\s+/, 9)
    return Number(steal) * TICK_MS || 0
  } catch {
    return 0
  }
}
