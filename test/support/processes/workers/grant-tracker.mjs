// @ts-check
/** Tracks which of the store's grants each hold of a contender belongs to, for the token order rule. */
import { Session } from 'node:inspector/promises'

/** More than a process can receive for one name before it records a hold. */
const MAX_RECENT_GRANTS = 64

/**
 * Returns a locksmith's private lease manager. The public API reveals a grant's id only through `serialize()`, which disables handoff.
 *
 * @param {object} locksmith
 */
export async function getLeaseManager(locksmith) {
  const scope = /** @type {any} */ (globalThis)
  const session = /** @type {any} */ (new Session())
  session.connect()
  scope.inspected = locksmith
  const { result } = await session.post('Runtime.evaluate', { expression: 'inspected' })
  const { privateProperties } = await session.post('Runtime.getProperties', { objectId: result.objectId })
  const { objectId } = privateProperties.find((/** @type {{ name: string }} */ { name }) => name === '#manager').value
  await session.post('Runtime.callFunctionOn', { objectId, functionDeclaration: 'function () { inspected = this }' })
  session.disconnect()
  const { leaseManager } = scope.inspected.session
  delete scope.inspected
  return leaseManager
}

export class GrantTracker {
  /** @type {Map<string, { claims: number, idleAtNs: bigint, grants: { id: string, fencingToken: number }[] }>} */
  #names = new Map()

  /** @param {{ track(lease: import('../../../../src/lease/lease.js').Lease): void }} leaseManager of this or a released version */
  constructor(leaseManager) {
    const track = leaseManager.track.bind(leaseManager)
    leaseManager.track = (lease) => {
      const { terms, sharedGrant, fencingToken } = lease
      const grants = this.#names.get(terms.name)?.grants ?? []
      if (grants.push({ id: `${sharedGrant.id}:${sharedGrant.firstToken}`, fencingToken }) > MAX_RECENT_GRANTS) grants.shift()
      track(lease)
    }
  }

  /** Registers a claim, and returns a function to call after its release. @param {readonly string[]} names */
  addClaim(names) {
    const states = names.map((name) => {
      const state = this.#names.get(name) ?? { claims: 0, idleAtNs: 0n, grants: [] }
      this.#names.set(name, state)
      if (state.claims++ === 0) state.idleAtNs = process.hrtime.bigint()
      return state
    })
    return () => {
      for (const state of states) state.claims--
    }
  }

  /**
   * Returns the fields of a hold record. The grant is unknown if the token was raised to that of another name.
   *
   * @param {string} name
   * @param {number} fencingToken
   */
  describe(name, fencingToken) {
    const state = this.#names.get(name)
    return { grantId: state?.grants.findLast((grant) => grant.fencingToken === fencingToken)?.id, idleAtNs: state?.idleAtNs }
  }
}
