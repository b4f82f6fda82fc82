/** Parses the reply to `CLUSTER SLOTS`, which maps the hash slots of a Redis Cluster to primaries. */

import { SLOT_COUNT, slotOf } from './cluster-map.js'

/** The numbers below this, as keys or hash tags, cover all slots. */
const TAG_COUNT = 110_000

/** The address of each slot's primary. Undefined if the slot is unassigned or the address is not known yet. */
export type SlotOwners = readonly (string | undefined)[]

/**
 * @param reply `[from, to, [host, port, …], …replicas]` for each slot range
 * @param replyingHost the host of the node that replied. A node that does not know its own hostname omits it
 * @returns undefined if the reply is malformed
 */
export function parseClusterSlots(reply: unknown, replyingHost: string): SlotOwners | undefined {
  if (!Array.isArray(reply)) return undefined
  const owners = new Array<string | undefined>(SLOT_COUNT)
  for (const range of reply) {
    if (!Array.isArray(range) || !Array.isArray(range[2])) return undefined
    const [host, ...numbers] = [range[2][0], range[0], range[1], range[2][1]]
    const [from, to, port] = numbers.map(toNumber) as [number, number, number]
    if (!isIntegerInRange(from, 0, SLOT_COUNT - 1) || !isIntegerInRange(to, from, SLOT_COUNT - 1) || !isIntegerInRange(port, 1, 65_535))
      return undefined
    // The node is configured to announce a hostname but has none yet.
    if (host === '?') continue
    const name = typeof host === 'string' && host !== '' ? host : replyingHost
    owners.fill(`${name}:${port}`, from, to + 1)
  }
  return owners
}

/** Returns a key of each primary, by its address: the first of the numbered keys that is in one of its slots. */
export function findKeysByAddress(
  owners: SlotOwners | undefined,
  toKey: (tag: number) => string,
  tagCount = TAG_COUNT,
): Map<string, string> {
  const primaryCount = new Set(owners?.filter((owner) => owner !== undefined)).size
  const keys = new Map<string, string>()
  for (let tag = 0; tag < tagCount && keys.size < primaryCount; tag += 1) {
    const key = toKey(tag)
    const address = owners?.[slotOf(key)]
    if (address !== undefined && !keys.has(address)) keys.set(address, key)
  }
  return keys
}

/** Some libraries return numbers as strings. */
function toNumber(value: unknown): number {
  return typeof value === 'number' || typeof value === 'string' ? Number(value) : Number.NaN
}

function isIntegerInRange(value: number, min: number, max: number): boolean {
  return Number.isInteger(value) && value >= min && value <= max
}

export function getHost(address: string): string {
  return address.slice(0, address.lastIndexOf(':'))
}

export function getPort(address: string): number {
  return Number(address.slice(address.lastIndexOf(':') + 1))
}
