/** What some servers demand of a call, and a plain Redis does not. */
export interface Demands {
  /** A call has keys of one name only, because names are on several nodes. */
  readonly oneName: boolean
  /** A call declares all keys that the script uses. Otherwise only the state keys, from which the script makes the others. */
  readonly allKeys: boolean
  /** Each call has the script's full text, for example because the server has no EVALSHA. */
  readonly fullText: boolean
}

export function demandsOf(isCluster: boolean): Demands {
  return { oneName: isCluster, allKeys: isCluster, fullText: false }
}

/** How several names in one call are refused: by a proxy in front of a Cluster, or by a Cluster node that was taken for a single server. */
const SEVERAL_SLOTS = /\bCROSSSLOT\b|\bsame slot\b/
/** How Dragonfly refuses keys that were not declared, unless an option allows them. */
const UNDECLARED = /undeclared key/

/** What the server demands, from its refusal of a call that met the demands in `known`. Undefined: the refusal has another reason. */
export function demandsIn(refusal: string, known: Demands): Demands | undefined {
  if (!known.oneName && SEVERAL_SLOTS.test(refusal)) return { ...known, oneName: true, allKeys: true }
  if (!known.allKeys && UNDECLARED.test(refusal)) return { ...known, allKeys: true }
  // Only if the command does not exist. If the user merely has no right to it, the error says so, and the right can be granted.
  if (!known.fullText && /^ERR .*\bevalsha\b/i.test(refusal)) return { ...known, fullText: true }
  return undefined
}

export function allOf(some: Demands, more: Demands): Demands {
  return { oneName: some.oneName || more.oneName, allKeys: some.allKeys || more.allKeys, fullText: some.fullText || more.fullText }
}
