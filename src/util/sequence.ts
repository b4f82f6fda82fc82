/** Numbers that tell in which order things happened, even within one millisecond. */

let last = 0

/** Larger than every earlier number in this process. */
export function nextSequenceNumber(): number {
  last += 1
  return last
}
