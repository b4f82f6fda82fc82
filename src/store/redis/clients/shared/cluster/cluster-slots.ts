/** Reads the reply to `CLUSTER SLOTS`, which says which primary has which slots. */

import { SLOT_COUNT } from './cluster-map.js'

/** The address of the primary of each slot. Undefined: no node has the slot, or its address is not known yet. */
export type SlotOwners = readonly (string | undefined)[]

/**
 * @param reply to CLUSTER SLOTS: `[from, to, [host, port, …], …replicas]` for each range
 * @param asked the host of the node that has answered. A node that does not know its own name leaves it out
 * @returns undefined: this is no such reply
 */
export function parseClusterSlots(reply: unknown, asked: string): SlotOwners | undefined {
  if (!Array.isArray(reply)) return undefined
  const owners = new Array<string | undefined>(SLOT_COUNT)
  for (const range of reply) {
    if (!Array.isArray(range) || !Array.isArray(range[2])) return undefined
    const [host, ...numbers] = [range[2][0], range[0], range[1], range[2][1]]
    const [from, to, port] = numbers.map(numberOf) as [number, number, number]
    if (!isWithin(from, 0, SLOT_COUNT - 1) || !isWithin(to, from, SLOT_COUNT - 1) || !isWithin(port, 1, 65_535)) return undefined
    // The node should have a name, but has none yet. So its address is not known.
    if (host === '?') continue
    const name = typeof host === 'string' && host !== '' ? host : asked
    owners.fill(`${name}:${port}`, from, to + 1)
  }
  return owners
}

/** Some libraries return numbers as texts. */
function numberOf(value: unknown): number {
  return typeof value === 'number' || typeof value === 'string' ? Number(value) : Number.NaN
}

function isWithin(value: number, least: number, most: number): boolean {
  return Number.isInteger(value) && value >= least && value <= most
}

export function getHost(address: string): string {
  return address.slice(0, address.lastIndexOf(':'))
}
