/** Builds the Lua script of a store. Its settings are embedded in the source, so that they need not be sent with every call. */

import { sha1 } from './protocol/messages.js'
import { batch } from './scripts.generated.js'

/** The script's source, and its SHA-1 digest for EVALSHA. */
export interface LuaScript {
  readonly source: string
  readonly sha1: string
  /** A key that the script accesses in addition to the keys of the locks. */
  readonly voterKey?: string | undefined
}

export interface ScriptSettings {
  /** The prefix of all inbox channels. */
  readonly inboxPrefix: string
  /** The lease of a grant that is pushed to a waiter, until the waiter confirms the grant. */
  readonly claimWindowMs: number
  /** A waiter is dropped from the queue if it has not polled for this long. */
  readonly waiterLifeMs: number
  /** On a quorum node: the key of its voter record (`lua/includes/voter.lua`). */
  readonly voterKey?: string | undefined
  /** The key prefix of halocksmith 2, whose keys are `<prefix><name>`. If set, the script also checks for locks of that version. */
  readonly oldPrefix: string | undefined
  /** With `setnx`, which requires `oldPrefix`, the script also takes the locks of halocksmith 2. Default `queue`. */
  readonly protocol?: LockProtocol | undefined
  /** With `setnx`: how often a claim polls while a process of halocksmith 2 holds the lock. Default 1,000, as in that version. */
  readonly pollMs?: number | undefined
}

export type LockProtocol = 'queue' | 'setnx'

/** Builds the script. Equal settings produce an identical script. */
export function scriptFor(settings: ScriptSettings): LuaScript {
  const { inboxPrefix, claimWindowMs, waiterLifeMs, oldPrefix, protocol, pollMs = 1_000, voterKey } = settings
  const values = [toLua(inboxPrefix), claimWindowMs, waiterLifeMs, toLua(oldPrefix), protocol === 'setnx' && pollMs, toLua(voterKey)]
  const source = `local INBOX, CLAIM_WINDOW, WAITER_TTL, V2_PREFIX, V2_POLL_MS, VOTER = ${values.join(', ')}\n${batch}`
  return { source, sha1: sha1(source), voterKey }
}

/** Encodes a Lua string literal, or `false` for undefined. Bytes that could have a special meaning are written as decimal escapes. */
function toLua(text: string | undefined): string {
  if (text === undefined) return 'false'
  const bytes = Array.from(Buffer.from(text), (byte) => {
    const char = String.fromCharCode(byte)
    return /[\w:.-]/.test(char) ? char : `\\${String(byte).padStart(3, '0')}`
  })
  return `'${bytes.join('')}'`
}
