/** Restrictions on script calls that some servers have and a standalone Redis does not. They are detected from error replies. */
export interface ServerQuirks {
  /** A call may contain the keys of only one lock, because locks are spread over several nodes. */
  readonly oneNamePerCall: boolean
  /** A call must declare every key that the script accesses. Otherwise it declares the state keys, and the script derives the rest. */
  readonly declareAllKeys: boolean
  /** Every call must contain the script's source, for example because the server has no EVALSHA. */
  readonly sendFullScript: boolean
  /** The server may evict keys, so every call must update the list of held locks. A check of the grace record tells. */
  readonly evicts?: boolean
}

export function getDefaultQuirks(isCluster: boolean): ServerQuirks {
  return { oneNamePerCall: isCluster, declareAllKeys: isCluster, sendFullScript: false }
}

/** The error for a call with several locks, from a proxy in front of a Cluster or from a Cluster node mistaken for a standalone server. */
const CROSS_SLOT_ERROR = /\bCROSSSLOT\b|\bsame slot\b/
/** Dragonfly's error for undeclared keys, unless a server option allows them. */
const UNDECLARED_KEY_ERROR = /undeclared key/

/**
 * Returns `known` plus the quirk that a server error reveals, or undefined if the error has another cause. These errors describe the
 * server, so they apply to our call even if they are the reply to another command.
 */
export function detectQuirks(message: string, known: ServerQuirks): ServerQuirks | undefined {
  if (!known.oneNamePerCall && CROSS_SLOT_ERROR.test(message)) return { ...known, oneNamePerCall: true, declareAllKeys: true }
  if (!known.declareAllKeys && UNDECLARED_KEY_ERROR.test(message)) return { ...known, declareAllKeys: true }
  // Only if the command does not exist. A permission error is reported instead, so that the permission can be granted.
  if (!known.sendFullScript && /^ERR .*\bevalsha\b/i.test(message)) return { ...known, sendFullScript: true }
  return undefined
}

export function mergeQuirks(a: ServerQuirks, b: ServerQuirks): ServerQuirks {
  return {
    ...a,
    oneNamePerCall: a.oneNamePerCall || b.oneNamePerCall,
    declareAllKeys: a.declareAllKeys || b.declareAllKeys,
    sendFullScript: a.sendFullScript || b.sendFullScript,
  }
}
