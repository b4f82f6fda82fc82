/** What the store is told with a release, besides the name and the id. */

import type { SharedGrant } from '../lease/shared-grant.js'
import type { CachedResult, ReleaseOptions } from '../store/store.js'

/** @returns undefined: nothing else, as with most releases, which need no object then */
export function buildReleaseOptions(
  keepMs: number,
  { hasUnreportedToken: hasLaterToken, lastToken, inDoubt: stray }: SharedGrant,
  outcome?: CachedResult,
): ReleaseOptions | undefined {
  if (keepMs === 0 && !hasLaterToken && !stray && outcome === undefined) return undefined
  const options = { ...(keepMs > 0 && { keepMs }), ...(hasLaterToken && { fencingToken: lastToken }), ...(stray && { withdraw: true }) }
  return outcome === undefined ? options : { ...options, outcome }
}
