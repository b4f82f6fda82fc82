/** What the database servers of the tests need before their first start. */

import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { isPortFree } from '../../../scripts/servers/redis-server.mjs'
import { run } from '../../package/run.js'
import { cached } from '../install.js'
import { withReservedPort } from './ports.js'

/** Initializes one data directory per test run and `key`. The others are copies, which is several times as fast. */
export async function initializeOnce({ dataDir }: { dataDir: string }, key: string, initialize: () => Promise<void>): Promise<void> {
  const runDir = process.env.HALOCKSMITH_RUN_DIR
  if (runDir === undefined) return initialize()
  const template = await cached(join(runDir, encodeURIComponent(key)), async (target) => {
    await initialize()
    await rename(dataDir, join(target, 'data'))
  })
  // Unlike fs.cp(), this keeps the owner.
  await run(template, 'cp', '-pR', 'data', dataDir)
}

export function reservePort(): Promise<number> {
  return withReservedPort(async (port) => {
    if (await isPortFree(port)) return port
    throw Object.assign(new Error(`port ${port} is taken`), { code: 'EADDRINUSE' })
  })
}
