import { createLocksmith, isLockError } from 'halocksmith'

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

function logError(error) {
  // LOCK_CLOSED means that this instance was stopped while it waited for another instance.
  if (!isLockError(error, 'LOCK_CLOSED')) console.error(error)
}

// Replace this timer with your scheduler.
const timer = setInterval(() => report().catch(logError), 3_000)

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, () => {
    clearInterval(timer)
    locksmith.close({ drainMs: 10_000 }) // Lets a running job finish.
  })
}
