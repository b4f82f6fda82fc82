// Starts two workers. After three seconds it stops the one that leads, as a deploy does.
import { fork } from 'node:child_process'
import { createLocksmith } from 'halocksmith'

const workers = ['one', 'two'].map((name) => fork('worker.js', [name]))

async function stopLeader() {
  const locksmith = createLocksmith({ url: process.env.REDIS_URL || 'file:locks' })
  const { held } = await locksmith.query({ name: 'leader' })
  await locksmith.close()
  workers.find(({ pid }) => pid === held[0]?.pid)?.kill('SIGTERM')
}
setTimeout(() => stopLeader().catch(console.error), 3_000).unref()

for (const signal of ['SIGTERM', 'SIGINT']) {
  process.on(signal, () => workers.forEach((worker) => worker.kill(signal)))
}
