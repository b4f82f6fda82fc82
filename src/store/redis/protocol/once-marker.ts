/**
 * Marks the claims of `once`, which accept another caller's cached result in place of the lock. The scripts recognize them by the claim's
 * `info`, a JSON array whose fifth and last element is `"once"`. Processes of 3.5.3 write and read the marker there, so it cannot move.
 */

/** The marker for an `info` that is not such an array. */
const MARKER_SUFFIX = ' ["once"]'

export function addOnceMarker(info: string): string {
  if (hasOnceMarker(info)) return info
  const list = parseNonEmptyArray(info)
  if (list === undefined || list.length > 4) return info + MARKER_SUFFIX
  return JSON.stringify([...list, ...Array(4 - list.length).fill(null), 'once'])
}

/** The inverse of {@link addOnceMarker}. */
export function removeOnceMarker(info: string): string {
  if (!hasOnceMarker(info)) return info
  return info.endsWith(MARKER_SUFFIX) ? info.slice(0, -MARKER_SUFFIX.length) : info.replace(/(,null)*,"once"\]$/, ']')
}

/** The info of a locksmith named `once` has the same ending. The scripts then send a needless notification, which only causes a poll. */
function hasOnceMarker(info: string): boolean {
  return info.endsWith(MARKER_SUFFIX) || (info.endsWith(',"once"]') && parseNonEmptyArray(info)?.length === 5)
}

function parseNonEmptyArray(info: string): unknown[] | undefined {
  try {
    const parsed: unknown = JSON.parse(info)
    return Array.isArray(parsed) && parsed.length > 0 ? parsed : undefined
  } catch {
    return undefined
  }
}
