// @ts-check
/** Acquires `k` and reports it, then runs the scenario named by `scenario` when the test sends `continue`. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createLocksmith } from 'halocksmith'
import { args, onMessage, send } from '../processes/workers/channel.mjs'

const { dir, scenario } = args
const locksmith = createLocksmith({ url: `file:${dir}` })
const lock = await locksmith.acquire('k', { ttlMs: 600_000 })

/** @type {Record<string, () => unknown>} */
const scenarios = {
  'releases and exits at once': () => {
    void lock.release()
    process.exit()
  },
  'exits without a release': () => process.exit(),
  'closes its locksmith and keeps running': () => locksmith.close(),
  'reads the files of the directory': () => {
    const files = readdirSync(dir, { withFileTypes: true }).filter((entry) => entry.isFile())
    for (const { name } of files) readFileSync(join(dir, name))
    send({ type: 'done' })
  },
  'emits its own warning': async () => {
    await lock.release()
    process.emitWarning('of the program itself', 'ExperimentalWarning')
    setImmediate(() => process.exit())
  },
}
onMessage(({ type }) => type === 'continue' && scenarios[scenario]?.())
send({ type: 'acquired' })
