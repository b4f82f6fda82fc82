// @ts-check
/**
 * Acquires locks and drops the references without releasing them. Run with --expose-gc and REDIS_URL. Once the dropped locks have expired
 * on the server, reports the process's warnings and the locks that remain.
 */
const halocksmith = require('halocksmith')

/** @type {object[]} */
const warnings = []
process.on('warning', ({ name, message, ...rest }) => warnings.push({ name, message, code: /** @type {any} */ (rest).code }))

/** @type {string[]} */
const dropped = []
halocksmith.onLockEvent('halocksmith:dropped', ({ name }) => dropped.push(name))

async function main() {
  const locksmith = halocksmith.createLocksmith({ url: process.env.REDIS_URL })
  const kept = await locksmith.acquire('kept', { ttlMs: 2_000 })
  await startEndlessCallback(locksmith)
  const signal = await acquireAndDrop(locksmith)
  // A lock is watched for garbage collection only after its first renewal. Keep collecting until the leases have expired.
  const deadline = performance.now() + 8_000
  while (performance.now() < deadline) {
    await new Promise((resolve) => setTimeout(resolve, 20))
    globalThis.gc?.()
    const { held } = await locksmith.query({ prefix: 'forgotten/' })
    if (held.length === 0) break
  }
  const { held } = await locksmith.query()
  process.send?.({ type: 'done', held: held.map(({ name }) => name), warnings, dropped, kept: kept.state, reason: signal.reason?.message })
  await locksmith.close()
  process.disconnect()
}

/**
 * A separate function, so that the caller's stack frame holds no reference to the locks.
 *
 * @param {import('halocksmith').Locksmith} locksmith
 */
async function acquireAndDrop(locksmith) {
  for (let i = 0; i < 2; i++) await locksmith.acquire(`forgotten/${i}`, { ttlMs: 2_000 })
  await locksmith.acquire(['forgotten/x', 'forgotten/y'], { ttlMs: 2_000 })
  return (await locksmith.acquire('forgotten/2', { ttlMs: 2_000 })).signal
}

/**
 * Resolves when the callback has started. Nothing references its lock or its promise, as when it works on a timer.
 *
 * @param {import('halocksmith').Locksmith} locksmith
 */
function startEndlessCallback(locksmith) {
  return new Promise((resolve) => void locksmith.using('running', { ttlMs: 2_000 }, () => new Promise(() => resolve(undefined))))
}

void main()
