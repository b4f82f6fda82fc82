/** The child process of a job: runs the seeds that its parent sends, until the parent disconnects. */

import { on } from 'node:events'
import { startLocalJob } from './jobs.js'

const job = await startLocalJob(process.argv[2] as string)
try {
  for await (const [task] of process.connected ? on(process, 'message', { close: ['disconnect'] }) : []) {
    const outcome = await job.run(task)
    if (process.connected) process.send?.(outcome)
  }
} finally {
  await job.stop()
}
