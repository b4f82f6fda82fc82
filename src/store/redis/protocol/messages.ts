/**
 * Parses the notifications that `notify` in `lua/includes/queue.lua` publishes on a session's inbox channel. Each has its fields and
 * a signature, the digest of the fields and the session id. The id is a secret and is never published, so a client that may publish and
 * subscribe, but not read the lock keys, cannot forge a notification.
 */

import { hash } from 'node:crypto'

/** A notification about a claim. `g`: it was granted; `c`: its state has changed; `o`: other claims are waiting. */
export type InboxMessage =
  | {
      readonly kind: 'g'
      readonly id: string
      readonly fencingToken: number
      /** The server's time at the grant. */
      readonly serverMs: number
      readonly leaseMs: number
      readonly othersWait: boolean
    }
  | { readonly kind: 'c' | 'o'; readonly id: string }

/**
 * `g <number> <fencing token> <server time in ms> <lease in ms> <others wait>`, `c <number>` or `o <number>`, then the signature. The
 * claim id is `<session>.<number>`.
 */
const MESSAGE = /^(g (\S{1,64}) (\d{1,16}) (\d{1,16}) (\d{1,16}) ([01])|([co]) (\S{1,64})) ([0-9a-f]{40})$/

/** Parses a notification. Returns undefined if it is malformed or not signed for this session. */
export function parseMessage(session: string, text: string): InboxMessage | undefined {
  const match = MESSAGE.exec(text)
  if (match === null) return undefined
  const [, payload, grantedNumber, token, serverMs, leaseMs, othersWait, hint, hintNumber] = match
  if (match[9] !== sha1(payload + session)) return undefined
  if (grantedNumber === undefined) return { kind: hint as 'c' | 'o', id: `${session}.${hintNumber}` }
  return {
    kind: 'g',
    id: `${session}.${grantedNumber}`,
    fencingToken: Number(token),
    serverMs: Number(serverMs),
    leaseMs: Number(leaseMs),
    othersWait: othersWait === '1',
  }
}

/** The same digest as `redis.sha1hex` in the scripts. */
export function sha1(text: string): string {
  return hash('sha1', text)
}
