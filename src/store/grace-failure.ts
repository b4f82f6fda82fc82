/** The failure of a request during a grace period. */

import { describeGracePeriod, type GracePeriod } from './loss-monitor.js'
import { StoreFailure } from './store.js'

/** As in an outage, a retry may succeed. */
export class GraceFailure extends StoreFailure {
  constructor(period: GracePeriod) {
    super('unreachable', `${describeGracePeriod(period)}. See docs/guarantees.md#grace-period`)
  }
}
