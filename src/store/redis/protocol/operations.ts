/** Encodes the operations of the Lua script (`lua/ops/`), and pairs each with the parser of its reply. */

import type { PoolRequest } from '../../pools.js'
import type {
  ClaimReply,
  ClaimRequest,
  DowngradeReply,
  HolderUpdate,
  ReleaseOptions,
  ReleaseReply,
  RenewReply,
  ReplaceReply,
  ReplaceRequest,
  StoreSnapshot,
} from '../../store.js'
import { checkReplicaAck, getReplicaAck, type ReplicaAck } from '../pipeline/replica-ack-queue.js'
import { addOnceMarker } from './once-marker.js'
import * as replies from './replies.js'

const CLAIM_OPCODES = { acquire: 'A', acquireOrResult: 'O', steal: 'S' } as const

type ResultOperationKind = 'forget' | 'resultTtl' | 'readResult'
type HolderOperationKind = 'renew' | 'replace' | 'pool' | 'downgrade' | 'release' | 'releaseWithResult'

export interface Operation<T> {
  readonly kind: keyof typeof CLAIM_OPCODES | HolderOperationKind | ResultOperationKind | 'forceRelease' | 'inspect' | 'grace'
  /** Whether a held lock depends on it, so that it goes before the queued operations of waiters. Default: false */
  readonly isHolder?: boolean | undefined
  /** Whether it may be resent after a lost connection. A queuing claim polls anyway, and a second release would find nothing. */
  readonly retryable: boolean
  /** The script's argument: the opcode and its fields. */
  readonly text: string
  /** Replaces `text` when the operation is sent, which may be seconds after it was submitted. */
  readonly getText?: (() => string) | undefined
  /** Set if replicas must acknowledge the operation. */
  readonly replicaAck?: ReplicaAck | undefined
  /** The size of the request or of its expected reply, if that can be large. */
  readonly sizeBytes?: number | undefined
  /** Returns what a read adds to the reply budget of its script call. Called when the operation is sent. */
  readonly getReplyLimitBytes?: (() => number) | undefined
  /** Converts the reply to the result. @throws StoreFailure if the reply is malformed, or too few replicas acknowledged the write */
  parse(reply: replies.OperationReply): T
}

/** Whether a second execution could remove a holder or a result that is newer than the first execution. */
export function mustNotRepeat({ kind, retryable }: Operation<unknown>): boolean {
  return !retryable && (kind === 'forceRelease' || kind === 'forget' || kind === 'steal')
}

/** `0`: do not queue; `1`: queue; `2:…`: yield a grant, then queue; `3:…`: only yield it. See `lua/ops/acquire.lua`. */
export type QueueMode = '0' | '1' | `${2 | 3}:${number}:${number}`

export function encodeClaim(request: ClaimRequest, queue: QueueMode, wake: string): Operation<ClaimReply> {
  const { id, permits, limit, ttlMs, priority, ticket } = request
  const info = request.acceptCachedResult === true ? addOnceMarker(request.info) : request.info
  const mode = request.mode === 'exclusive' ? 'x' : 'c'
  const kind = getClaimKind(request)
  const text = `${CLAIM_OPCODES[kind]} ${id} ${mode} ${permits} ${limit} ${ttlMs} ${priority} ${ticket} ${queue} ${wake} ${info}`
  const replicaAck = getReplicaAck(request.minReplicas, ttlMs)
  const parse = replicaAck === undefined ? replies.parseClaimReply : createAckedClaimParser(replicaAck)
  return { kind, isHolder: request.isOfHolder, retryable: queue === '0' && kind !== 'steal', text, parse, replicaAck }
}

function getClaimKind(request: ClaimRequest): keyof typeof CLAIM_OPCODES {
  if (request.steal === true) return 'steal'
  return request.acceptCachedResult === true ? 'acquireOrResult' : 'acquire'
}

function createAckedClaimParser(replicaAck: ReplicaAck): Operation<ClaimReply>['parse'] {
  return (rawReply) => {
    const reply = replies.parseClaimReply(rawReply)
    if (reply.status === 'granted') checkReplicaAck(replicaAck, rawReply.ackedReplicas, 'lock')
    return reply
  }
}

export function encodeRenew(id: string, ttlMs: number, holder?: HolderUpdate, minReplicas?: number): Operation<RenewReply> {
  const text = holder === undefined ? `R ${id} ${ttlMs}` : `R ${id} ${ttlMs} ${holder.fencingToken} ${holder.info}`
  const replicaAck = getReplicaAck(minReplicas, ttlMs)
  const parse = (rawReply: replies.OperationReply) => {
    const reply = replies.parseRenewReply(rawReply, ttlMs)
    if (reply.status === 'held' && replicaAck !== undefined) checkReplicaAck(replicaAck, rawReply.ackedReplicas, 'renewal')
    return reply
  }
  return { kind: 'renew', isHolder: true, retryable: true, text, parse, replicaAck }
}

export function encodeRelease(id: string, options?: ReleaseOptions, isHolder = true): Operation<ReleaseReply> {
  const fields = `${id} ${options?.keepMs ?? 0} ${options?.withdraw === true ? 1 : 0} ${options?.fencingToken ?? 0}`
  const result = options?.outcome
  const parse = replies.parseReleaseReply
  if (result === undefined) return { kind: 'release', isHolder, retryable: false, text: `L ${fields}`, parse }

  const text = `D ${result.keepMs} ${fields.length} ${fields}${result.text}`
  return { kind: 'releaseWithResult', isHolder, retryable: false, text, sizeBytes: Buffer.byteLength(result.text), parse }
}

export function encodeForceRelease(id?: string): Operation<number> {
  return { kind: 'forceRelease', retryable: false, text: id === undefined ? 'F' : `F ${id}`, parse: replies.parseCountReply }
}

export function encodeDowngrade(id: string, fencingToken: number): Operation<DowngradeReply> {
  return { kind: 'downgrade', isHolder: true, retryable: true, text: `W ${id} ${fencingToken}`, parse: replies.parseDowngradeReply }
}

export function encodeReplace({ id, permits, limit, ttlMs, replaces, info, minReplicas }: ReplaceRequest): Operation<ReplaceReply> {
  const text = `P ${id} ${permits} ${limit} ${ttlMs} ${replaces.map((oldId) => `${oldId},`).join('')} ${info}`
  // A replica that misses a merge or a reduction still has the old permits.
  const replicaAck = ttlMs === 0 ? undefined : getReplicaAck(minReplicas, ttlMs)
  const parse = (rawReply: replies.OperationReply) => {
    const reply = replies.parseReplaceReply(rawReply)
    if (reply.status === 'held' && replicaAck !== undefined) checkReplicaAck(replicaAck, rawReply.ackedReplicas, 'renewal')
    return reply
  }
  return { kind: 'replace', isHolder: true, retryable: true, text, parse, replicaAck }
}

/** A replica that misses this still has the permits. */
export function encodePool({ id, stepMs, remainingMs, receipt = '', refund, othersInfo, info }: PoolRequest): Operation<void> {
  const text = `M ${id} ${stepMs} ${remainingMs} ${receipt} ${refund ?? ''} ${othersInfo}\n${info}`
  return { kind: 'pool', isHolder: true, retryable: true, text, parse: (reply) => void replies.parseCountReply(reply) }
}

export function encodeForget(expected?: string): Operation<number> {
  return {
    kind: 'forget',
    retryable: expected !== undefined,
    text: expected === undefined ? 'G' : `G =${expected}`,
    sizeBytes: Buffer.byteLength(expected ?? ''),
    parse: replies.parseCountReply,
  }
}

export function encodeInspect(name: string, holdersOnly: boolean, isForOwner = false, waiterLifeMs?: number): Operation<StoreSnapshot> {
  const text = holdersOnly ? `Q ${isForOwner ? 'o' : 'h'}` : 'Q'
  return { kind: 'inspect', retryable: true, text, parse: (reply) => replies.parseInspectReply(name, reply, waiterLifeMs) }
}

/** Fetches the result that was withheld from a claim. The claim's parser reads the reply. */
export const READ_RESULT: Omit<Operation<unknown>, 'parse'> = { kind: 'readResult', retryable: true, text: 'V' }

export const RESULT_TTL: Operation<number> = { kind: 'resultTtl', retryable: true, text: 'E', parse: replies.parseCountReply }
