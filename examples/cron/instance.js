import { createLocksmith } from 'halocksmith'

const instance = process.argv[2]
const locksmith = createLocksmith({ url: 'file:.locks' })
const shutdown = new AbortController()

async function report() {
  // For a nightly job, set everyMs to 86_400_000, and maxHoldMs well above its longest run.
  const options = { everyMs: 3_000, maxHoldMs: 60_000, signal: shutdown.signal }
  const writer = await locksmith.once('report', options, () => {
    console.log(`${instance}: writing the report`)
    return instance
  })
  if (writer !== instance) console.log(`${instance}: skipped, ${writer} wrote the report`)
}

// Replace this timer with your scheduler.
const running = new Set()
const timer = setInterval(() => {
  const run = report()
    .catch((error) => {
      if (error !== shutdown.signal.reason) console.error(error)
    })
    .finally(() => running.delete(run))
  running.add(run)
}, 3_000)

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, async () => {
    clearInterval(timer)
    shutdown.abort() // Ends the wait for another instance, but not a running job.
    await Promise.all(running) // close() would reject the lock requests of a running job.
    await locksmith.close()
  })
}
