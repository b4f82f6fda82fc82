import { createLocksmith } from 'halocksmith'

const instance = process.argv[2]
const locksmith = createLocksmith({ url: 'file:.locks' })

async function report() {
  // For a nightly job, set everyMs to 86_400_000.
  const writer = await locksmith.once('report', { everyMs: 3_000 }, () => {
    console.log(`${instance}: writing the report`)
    return instance
  })
  if (writer !== instance) console.log(`${instance}: skipped, ${writer} wrote the report`)
}

// Replace this timer with your scheduler.
const running = new Set()
const timer = setInterval(() => {
  const run = report()
    .catch(console.error)
    .finally(() => running.delete(run))
  running.add(run)
}, 3_000)

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, async () => {
    clearInterval(timer)
    await Promise.all(running) // close() would reject the lock requests of a running job.
    await locksmith.close()
  })
}
