/** Writes a store's settings into the text of the script. As arguments, they would have to be sent with every call. */

import { sha1 } from './protocol/messages.js'
import { batch, setnx } from './scripts.generated.js'

/** The script's text, and the SHA-1 by which the server knows it after the first call. */
export interface LuaScript {
  readonly source: string
  readonly sha1: string
  /** A key that it uses in addition to those of names. */
  readonly voterKey?: string | undefined
}

export interface ScriptSettings {
  /** The beginning of every inbox channel. */
  readonly inboxPrefix: string
  /** How long a pushed grant lasts if nobody confirms it. */
  readonly claimWindowMs: number
  /** A waiter is dropped if it has not asked for so long. */
  readonly waiterLifeMs: number
  /** On a quorum: the key in which the server notes whether it may vote (`lua/includes/voter.lua`). */
  readonly voterKey?: string | undefined
  /**
   * The prefix of halocksmith 2, whose keys are the prefix and the name. The script looks for its locks too. Undefined: it does not.
   */
  readonly oldPrefix: string | undefined
  readonly protocol: LockProtocol
}

/** `setnx`: the script also writes the locks of halocksmith 2, and there is no queue. */
export type LockProtocol = 'queue' | 'setnx'

/** Makes the script for these settings. The same settings give the same script. */
export function scriptFor({ inboxPrefix, claimWindowMs, waiterLifeMs, oldPrefix, protocol, voterKey }: ScriptSettings): LuaScript {
  const values = [luaString(inboxPrefix), claimWindowMs, waiterLifeMs, luaStringOrFalse(oldPrefix), luaStringOrFalse(voterKey)]
  const source = `local INBOX, CLAIM_WINDOW, WAITER_TTL, V2_PREFIX, VOTER = ${values.join(', ')}\n${protocol === 'setnx' ? setnx : batch}`
  return { source, sha1: sha1(source), voterKey }
}

function luaStringOrFalse(text: string | undefined): string {
  return text === undefined ? 'false' : luaString(text)
}

/** Writes a text as a string in Lua. Bytes that could have a meaning there are written as numbers. */
function luaString(text: string): string {
  const bytes = Array.from(Buffer.from(text), (byte) => {
    const char = String.fromCharCode(byte)
    return /[\w:.-]/.test(char) ? char : `\\${String(byte).padStart(3, '0')}`
  })
  return `'${bytes.join('')}'`
}
