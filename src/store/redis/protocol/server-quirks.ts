/** What some servers demand of a call, and a plain Redis does not. */
export interface ServerQuirks {
  /** A call has keys of one name only, because names are on several nodes. */
  readonly oneNamePerCall: boolean
  /** A call declares all keys that the script uses. Otherwise only the state keys, from which the script makes the others. */
  readonly declareAllKeys: boolean
  /** Each call has the script's full text, for example because the server has no EVALSHA. */
  readonly sendFullScript: boolean
}

export function getDefaultQuirks(isCluster: boolean): ServerQuirks {
  return { oneNamePerCall: isCluster, declareAllKeys: isCluster, sendFullScript: false }
}

/** How several names in one call are refused: by a proxy in front of a Cluster, or by a Cluster node that was taken for a single server. */
const SEVERAL_SLOTS = /\bCROSSSLOT\b|\bsame slot\b/
/** How Dragonfly refuses keys that were not declared, unless an option allows them. */
const UNDECLARED = /undeclared key/

/** What the server demands, from its refusal of a call that met the demands in `known`. Undefined: the refusal has another reason. */
export function detectQuirks(refusal: string, known: ServerQuirks): ServerQuirks | undefined {
  if (!known.oneNamePerCall && SEVERAL_SLOTS.test(refusal)) return { ...known, oneNamePerCall: true, declareAllKeys: true }
  if (!known.declareAllKeys && UNDECLARED.test(refusal)) return { ...known, declareAllKeys: true }
  // Only if the command does not exist. If the user merely has no right to it, the error says so, and the right can be granted.
  if (!known.sendFullScript && /^ERR .*\bevalsha\b/i.test(refusal)) return { ...known, sendFullScript: true }
  return undefined
}

export function mergeQuirks(some: ServerQuirks, more: ServerQuirks): ServerQuirks {
  return {
    oneNamePerCall: some.oneNamePerCall || more.oneNamePerCall,
    declareAllKeys: some.declareAllKeys || more.declareAllKeys,
    sendFullScript: some.sendFullScript || more.sendFullScript,
  }
}
