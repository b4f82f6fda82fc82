/** What a run needs from the simulated servers of one store. */

import type { LocksmithOptions } from '../../src/index.js'
import type { StoreFault } from './scenario.js'
import type { Link } from './world/network.js'
import type { Package } from './world/package.js'

export interface SimulatedStore {
  /** Returns the options that select this store for one process. The application closes a `store` among them. */
  open(halocksmith: Package, link: Link): LocksmithOptions
  /** @param link that of a running process, for faults that affect only one */
  inject(fault: StoreFault, durationMs: number, link: Link): void
}
