/** When a grant ends by itself: with its lease or, where the store sees processes end, as late as `keepForMs` allows. */

/** Stands for "never" in a stored state, because JSON has no Infinity. */
export const NEVER_MS = 2 ** 52

/**
 * How long a grant lasts without a renewal.
 *
 * @param session the grant ends with the process of this session; undefined: the lease alone decides
 */
export function getLeaseDurationMs(
  { ttlMs, keepForMs = 0 }: { ttlMs: number; keepForMs?: number | undefined },
  session: string | undefined,
): number {
  return session === undefined ? ttlMs : Math.max(ttlMs, Math.min(keepForMs, NEVER_MS))
}

/** Makes a lease last until `untilMs`, never shorter than before. Returns when it ends; Infinity is never. */
export function extendLease(holder: { expiresAtMs: number }, untilMs: number): number {
  holder.expiresAtMs = Math.max(holder.expiresAtMs, untilMs)
  return toReplyExpiryMs(holder.expiresAtMs)
}

/** The end of a lease as replies give it: Infinity in place of {@link NEVER_MS}. */
export function toReplyExpiryMs(endsMs: number): number {
  return endsMs < NEVER_MS ? endsMs : Number.POSITIVE_INFINITY
}
