// Starts two workers, and stops the leader after three seconds to simulate a rolling deploy.
import { fork } from 'node:child_process'
import { createLocksmith } from 'halocksmith'

const workers = ['one', 'two'].map((name) => fork('worker.js', [name]))

async function stopLeader() {
  const locksmith = createLocksmith({ url: process.env.REDIS_URL || 'file:.locks' })
  const { held } = await locksmith.query({ name: 'leader' })
  await locksmith.close()
  const leader = workers.find(({ pid }) => pid === held[0]?.pid)
  if (leader === undefined) stopLeaderSoon()
  else leader.kill('SIGTERM')
}
const stopLeaderSoon = () => setTimeout(() => stopLeader().catch(console.error), 3_000).unref()
stopLeaderSoon()

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, () => workers.forEach((worker) => worker.kill(signal)))
}
