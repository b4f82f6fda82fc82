/**
 * Reads the messages on an inbox, which `tell` in `lua/includes/queue.lua` writes: words, and a seal, which is a digest of the words and
 * the session. The session is a secret, and never published. So somebody who may publish and subscribe, but not read our keys, can't make a
 * message that is believed.
 */

import { hash } from 'node:crypto'

/**
 * A message by which a session checks that it still receives messages (`lua/short/greet.lua`). It needs no seal: from anybody else it would
 * prove the same.
 */
export const HEARTBEAT_MESSAGE = 'h'

/** A message about a claim. `g`: it was granted; `c`: its state has changed; `o`: others wait too. */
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
 * `g <number> <fencing token> <server's ms> <lease ms> <others wait>`, `c <number>` or `o <number>`, and the seal. A claim's id is
 * `<session>.<number>`.
 */
const MESSAGE = /^(g (\S{1,64}) (\d{1,16}) (\d{1,16}) (\d{1,16}) ([01])|([co]) (\S{1,64})) ([0-9a-f]{40})$/

/** Reads a message. Undefined: it is not from our scripts, or not for this session. */
export function parseMessage(session: string, text: string): InboxMessage | undefined {
  const found = MESSAGE.exec(text)
  if (found === null) return undefined
  const [, words, granted, token, serverMs, leaseMs, followed, hint, hinted] = found
  if (found[9] !== sha1(words + session)) return undefined
  if (granted === undefined) return { kind: hint as 'c' | 'o', id: `${session}.${hinted}` }
  return {
    kind: 'g',
    id: `${session}.${granted}`,
    fencingToken: Number(token),
    serverMs: Number(serverMs),
    leaseMs: Number(leaseMs),
    othersWait: followed === '1',
  }
}

/** The same digest as `redis.sha1hex` in the scripts. */
export function sha1(text: string): string {
  return hash('sha1', text)
}
