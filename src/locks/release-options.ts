/** What the store is told with a release, besides the name and the id. */

import type { Tenure } from '../lease/tenure.js'
import type { ReleaseOptions, SectionOutcome } from '../store/store.js'

/** @returns undefined: nothing else, as with most releases, which need no object then */
export function releaseOptions(
  keepMs: number,
  { hasLaterToken, lastToken, stray }: Tenure,
  outcome?: SectionOutcome,
): ReleaseOptions | undefined {
  if (keepMs === 0 && !hasLaterToken && !stray && outcome === undefined) return undefined
  const options = { ...(keepMs > 0 && { keepMs }), ...(hasLaterToken && { fencingToken: lastToken }), ...(stray && { withdraw: true }) }
  return outcome === undefined ? options : { ...options, outcome }
}
