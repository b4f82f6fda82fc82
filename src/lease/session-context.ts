/** The dependencies that all components of one `Locksmith` instance share. */

import type { LockStore } from '../store/store.js'
import type { Clock } from '../util/time/clock.js'
import type { Warnings } from '../warnings.js'
import type { Releaser } from './releaser.js'

export interface SessionContext {
  readonly store: LockStore
  readonly clock: Clock
  /** Identifies the locksmith in the store. It prefixes all request ids, and owns all locks except restored ones. */
  readonly session: string
  readonly releaser: Releaser
  readonly warnings: Warnings
}
