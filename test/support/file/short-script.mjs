// @ts-check
/** A typical cron script: acquires the lock, works, then releases and exits in the same tick. */
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from 'halocksmith'
import { args } from '../processes/workers/channel.mjs'
import { HistoryWriter } from '../processes/workers/history-writer.mjs'

const history = new HistoryWriter(args.witnessFile)
const hold = { name: 'k', holder: `${process.pid}.0`, permits: 1, exclusive: true }
history.record('ask', { ...hold, call: 'acquire', names: ['k'], boundMs: 60_000 })
const lock = await createLocksmith({ url: args.url }).acquire('k', { ttlMs: 600_000 })
history.enter({ ...hold, fencingToken: lock.fencingToken })
await delay(args.workMs)
history.leave({ ...hold, fencingToken: lock.fencingToken })
void lock.release()
process.exit()
