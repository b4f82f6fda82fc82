/** Stores with one fault each, to prove that the suite detects the fault. All of them wrap the memory store, which conforms. */

import { BROKEN_DOWNGRADES } from './broken-downgrades.js'
import { BROKEN_HAND_OVERS } from './broken-hand-overs.js'
import { BROKEN_LEASES } from './broken-leases.js'
import { BROKEN_LIMITS } from './broken-limits.js'
import { BROKEN_OUTCOMES } from './broken-outcomes.js'
import { BROKEN_OVERVIEWS } from './broken-overviews.js'
import { BROKEN_QUEUES } from './broken-queues.js'
import { BROKEN_SERVERS } from './broken-servers.js'
import { BROKEN_STEALS } from './broken-steals.js'
import type { BrokenStore } from './faithful-store.js'

export const BROKEN_STORES: readonly BrokenStore[] = [
  ...BROKEN_QUEUES,
  ...BROKEN_LIMITS,
  ...BROKEN_LEASES,
  ...BROKEN_OVERVIEWS,
  ...BROKEN_HAND_OVERS,
  ...BROKEN_OUTCOMES,
  ...BROKEN_STEALS,
  ...BROKEN_DOWNGRADES,
  ...BROKEN_SERVERS,
]
