/** Builds the options of a store's `release` call. */

import type { SharedGrant } from '../lease/shared-grant.js'
import type { CachedResult, ReleaseOptions } from '../store/store.js'

/** Returns undefined if no option applies, which saves an allocation for most releases. */
export function buildReleaseOptions(
  keepMs: number,
  { hasUnreportedToken, lastToken, inDoubt }: SharedGrant,
  outcome?: CachedResult,
): ReleaseOptions | undefined {
  if (keepMs === 0 && !hasUnreportedToken && !inDoubt && outcome === undefined) return undefined
  const options = {
    ...(keepMs > 0 && { keepMs }),
    ...(hasUnreportedToken && { fencingToken: lastToken }),
    ...(inDoubt && { withdraw: true }),
  }
  return outcome === undefined ? options : { ...options, outcome }
}
