/** Parses the reply to `CLUSTER SLOTS`, which maps the hash slots of a Redis Cluster to primaries. */

import { SLOT_COUNT } from './cluster-map.js'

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
