/** Knows which node of a Cluster has which key, and sends commands there. For all adapters to a Cluster. */

import { ClientError, type NodeCommand } from '../../client.js'
import { toClientError } from '../library-errors.js'

export const SLOT_COUNT = 16_384

/** One node of a Cluster. */
export interface ClusterNode {
  /** `host:port`, as the Cluster announces it. */
  readonly address: string
  /** Whether a command would be sent at once, and not wait for a connection. */
  readonly isUp: boolean
  /** Sends a command to this node, and does not follow redirections. Rejects with the library's error. */
  send(args: readonly string[]): Promise<unknown>
}

/** What is known of a Cluster at present. */
export interface ClusterMap {
  /** The primary that has a slot. */
  getPrimary(slot: number): ClusterNode | undefined
  /** The node with this address, which a redirection has named. It may be new, and not connected yet. */
  getNode(address: string): ClusterNode | Promise<ClusterNode | undefined> | undefined
  primaries(): readonly ClusterNode[]
  /** Reads the map again. Resolves when that is done or has failed, and never rejects. */
  refresh(): Promise<void>
}

/** How many redirections of one command are followed. More would mean that the Cluster is broken. */
const MOST_HOPS = 5

/**
 * Sends a command to the node that has the key, or to any primary if there is no key. Follows redirections: after MOVED the map is read
 * again, and ASK is for this command only.
 *
 * @throws ClientError for all failures
 */
export function sendRouted(map: ClusterMap, args: readonly string[], key?: string): Promise<unknown> {
  const node = key === undefined ? map.primaries().find(({ isUp }) => isUp) : map.getPrimary(slotOf(key))
  if (node?.isUp !== true) return Promise.reject(notUp(map, node))
  return node.send(args).catch((error) => redirected(map, args, key, node, toClientError(error)))
}

async function redirected(
  map: ClusterMap,
  args: readonly string[],
  key: string | undefined,
  from: ClusterNode,
  redirection: ClientError,
): Promise<unknown> {
  let error = redirection
  let last = from
  for (let hop = 0; hop < MOST_HOPS; hop++) {
    const { replyCode } = error
    if (replyCode !== 'MOVED' && replyCode !== 'ASK') throw error
    const target = await whereTo(map, error, last, key)
    if (target?.isUp !== true) throw notUp(map, target)
    last = target
    try {
      if (replyCode === 'MOVED') return await target.send(args)
      // Send both at once, so that nothing comes between them. The answer to ASKING does not matter: the command will show whether it was accepted.
      target.send(['ASKING']).catch(() => {})
      return await target.send(args)
    } catch (again) {
      error = toClientError(again)
    }
  }
  throw error
}

async function whereTo(map: ClusterMap, error: ClientError, from: ClusterNode, key?: string): Promise<ClusterNode | undefined> {
  const address = addressIn(error.message, from)
  if (error.replyCode === 'MOVED') await map.refresh()
  const node = address === undefined ? undefined : await map.getNode(address)
  // The library may use other addresses than the nodes announce. Then the map knows the node.
  return node ?? (key === undefined ? undefined : map.getPrimary(slotOf(key)))
}

/**
 * The address in `MOVED <slot> <host>:<port>`. Without a host, it is the host of the node that has sent this. `?` means that the node has
 * no name yet.
 */
function addressIn(redirection: string, from: ClusterNode): string | undefined {
  const named = redirection.slice(redirection.lastIndexOf(' ') + 1)
  const colon = named.lastIndexOf(':')
  const port = named.slice(colon + 1)
  if (colon === -1 || named.startsWith('?:') || !/^\d{1,5}$/.test(port) || Number(port) < 1 || Number(port) > 65_535) return undefined
  return colon === 0 ? from.address.slice(0, from.address.lastIndexOf(':')) + named : named
}

function notUp(map: ClusterMap, node: ClusterNode | undefined): ClientError {
  // Another node may have its slots by now.
  void map.refresh()
  return new ClientError(
    'CONNECTION',
    node === undefined ? 'no node of the Cluster is known to have the key' : `${node.address}: not connected`,
  )
}

/** For each primary, a function that sends commands to it. */
export function getPrimarySenders(map: ClusterMap): NodeCommand[] {
  return map.primaries().map((node) => async (args) => {
    if (!node.isUp) throw notUp(map, node)
    return node.send(args).catch((error) => Promise.reject(toClientError(error)))
  })
}

/** The slot of a key in a Cluster: the CRC16 (XModem) of its hash tag, or of the whole key, modulo 16,384. */
export function slotOf(key: string): number {
  const open = key.indexOf('{')
  const close = open === -1 ? -1 : key.indexOf('}', open + 1)
  const hashed = close > open + 1 ? key.slice(open + 1, close) : key
  let crc = 0
  for (const byte of Buffer.from(hashed)) crc = ((crc << 8) & 0xffff) ^ (CRC[((crc >> 8) ^ byte) & 0xff] as number)
  return crc % SLOT_COUNT
}

const CRC = Uint16Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 8
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1
  return crc & 0xffff
})
