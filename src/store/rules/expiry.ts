/** Lease expiry. A grant expires after `ttlMs` or, if the store detects process exits, as late as `keepForMs` allows. */

/** Represents "never" in a stored state, because JSON has no Infinity. */
export const NEVER_MS = 2 ** 52

/** Returns how long a grant lasts without a renewal. `session` is the session that the grant is bound to, if any. */
export function getLeaseDurationMs(
  { ttlMs, keepForMs = 0 }: { ttlMs: number; keepForMs?: number | undefined },
  session: string | undefined,
): number {
  return session === undefined ? ttlMs : Math.max(ttlMs, Math.min(keepForMs, NEVER_MS))
}

/** Extends a lease to `expiresAtMs`, but never shortens it. Returns the expiry for the reply. */
export function extendLease(holder: { expiresAtMs: number }, expiresAtMs: number): number {
  holder.expiresAtMs = Math.max(holder.expiresAtMs, expiresAtMs)
  return toReplyExpiryMs(holder.expiresAtMs)
}

/** Converts a stored expiry for use in a reply: {@link NEVER_MS} becomes Infinity. */
export function toReplyExpiryMs(expiresAtMs: number): number {
  return expiresAtMs < NEVER_MS ? expiresAtMs : Number.POSITIVE_INFINITY
}
