/** A process-wide counter that orders events, even within one millisecond. */

let last = 0

/** Returns a number greater than all that were returned before. */
export function nextSequenceNumber(): number {
  last += 1
  return last
}
