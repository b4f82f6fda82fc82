/** A SQLite lock directory. It has no server, so only processes fail. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Deployment, Topology } from './topology.js'

async function deploy(): Promise<Deployment> {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-locks-'))
  return {
    source: { options: { url: pathToFileURL(dir).href } },
    waitUntilStable: async () => {},
    primaries: async () => [],
    close: async () => rmSync(dir, { recursive: true, force: true }),
  }
}

export const SQLITE: Topology = {
  name: 'a SQLite directory',
  store: 'sqlite',
  start: deploy,
  faults: [],
  guarantees: { exclusive: true, reason: 'a lock is held until its process releases it or exits' },
  ttlMs: 2_000,
  recoverMs: 5_000,
}
