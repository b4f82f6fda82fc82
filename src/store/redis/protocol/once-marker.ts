/**
 * Marks claims of `once`, which want the outcome of somebody else's section rather than the lock. The scripts recognize them by the text
 * about their claimant: it is a list in JSON, whose fifth and last element is `"once"`. All versions write and read it there, so it can't
 * move.
 */

/** The mark for a text that is no such list. */
const BESIDE = ' ["once"]'

export function addOnceMarker(info: string): string {
  if (info.endsWith('"once"]')) return info
  const list = listIn(info)
  if (list === undefined || list.length > 4) return info + BESIDE
  return JSON.stringify([...list, ...Array(4 - list.length).fill(null), 'once'])
}

/** The text without the mark. */
export function removeOnceMarker(info: string): string {
  return info.endsWith(BESIDE) ? info.slice(0, -BESIDE.length) : info.replace(/(,null)*,"once"\]$/, ']')
}

function listIn(info: string): unknown[] | undefined {
  try {
    const parsed: unknown = JSON.parse(info)
    return Array.isArray(parsed) && parsed.length > 0 ? parsed : undefined
  } catch {
    return undefined
  }
}
