/** The dependencies that all components of one `Locksmith` instance share. */

import type { LockStore } from '../store/store.js'
import type { Clock } from '../util/time/clock.js'
import type { Warnings } from '../warnings.js'
import type { GraceGate } from './grace-gate.js'
import type { Releaser } from './releaser.js'
import type { SilenceMonitor } from './silence-monitor.js'

export interface SessionContext {
  readonly store: LockStore
  readonly clock: Clock
  /** Identifies the locksmith in the store. It prefixes all request ids, and owns all locks except restored ones. */
  readonly session: string
  readonly silenceMonitor: SilenceMonitor
  readonly releaser: Releaser
  readonly graceGate: GraceGate
  readonly warnings: Warnings
  /** Whether the owner of a lock has raised its token, by acquiring it together with further names. */
  readonly isRaisedByOwner: (name: string, id: string) => Promise<boolean>
}
