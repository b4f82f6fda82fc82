/**
 * Ids of claims: `<session>.<number>`. The session is the secret of one locksmith, because whoever knows it can release its claims. Where
 * ids are shown, a digest takes its place.
 */

import { createHash } from 'node:crypto'
import { BoundedMap } from './collections/bounded-map.js'

/** Digests by session: a list may have very many claims of a few locksmiths. */
const clientIds = new BoundedMap<string, string>(1_000)

/** The id of a claim of this process. Its text is made only when it is needed, which it isn't for most claims that wait for a busy name. */
export class ClaimId {
  constructor(
    private readonly session: string,
    private readonly count: number,
  ) {}

  toString(): string {
    return `${this.session}.${this.count.toString(36)}`
  }
}

/** The session that a claim id belongs to. */
export function getSessionId(id: string): string {
  return id.slice(0, id.indexOf('.'))
}

/** The id of a locksmith as it may be shown. */
export function getClientId(id: string): string {
  const session = getSessionId(id)
  const known = clientIds.get(session)
  if (known !== undefined) return known
  const clientId = createHash('sha256').update(session).digest('base64url').slice(0, 16)
  // A copy, because V8 keeps the whole text of which this is a part, and that may be a long reply.
  clientIds.set(Buffer.from(session).toString(), clientId)
  return clientId
}

/** The id of a claim as it may be shown. */
export function toPublicId(id: string): string {
  return getClientId(id) + id.slice(id.indexOf('.'))
}
