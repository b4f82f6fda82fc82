/**
 * Claim ids have the form `<session>.<counter>`. The session is a locksmith's secret, because it is all that is needed to release that
 * locksmith's claims. Ids in query results and events have a digest in its place.
 */

import { BoundedMap } from './collections/bounded-map.js'

/** Caches the digest of each session, because a query result may list many claims of a few locksmiths. */
const clientIds = new BoundedMap<string, string>(1_000)

/** The id of a local claim. The string is built on demand: most claims that wait for a busy lock never need it. */
export class ClaimId {
  constructor(
    private readonly session: string,
    private readonly counter: number,
  ) {}

  toString(): string {
    return `${this.session}.${this.counter.toString(36)}`
  }
}

export function getSessionId(id: string): string {
  return id.slice(0, id.indexOf('.'))
}

/** Returns the public id of the locksmith that owns a claim: the digest of its session. */
export function getClientId(id: string): string {
  const session = getSessionId(id)
  const cached = clientIds.get(session)
  if (cached !== undefined) return cached
  // Not imported, because it is slow to load, and importing the package loads this module.
  const { createHash } = process.getBuiltinModule('node:crypto')
  const clientId = createHash('sha256').update(session).digest('base64url').slice(0, 16)
  // Copy the key. V8 would otherwise retain the string that it was sliced from, which may be a large reply.
  clientIds.set(Buffer.from(session).toString(), clientId)
  return clientId
}

/** Returns the claim id with the secret session replaced by its digest. */
export function toPublicId(id: string): string {
  return getClientId(id) + id.slice(id.indexOf('.'))
}
