/** A batch of operations, and the EVAL or EVALSHA command that runs it. */

import type { ListNode } from '../../../util/collections/linked-list.js'
import type { RoutingClient } from '../clients/builtin/cluster.js'
import { createCallId } from '../clients/shared/call-id.js'
import { getKeyTypes, resultKey } from '../protocol/keys.js'
import type { Operation } from '../protocol/operations.js'
import type { ServerQuirks } from '../protocol/server-quirks.js'
import type { LuaScript } from '../script.js'
import type { ReplicaAck } from './replica-ack-queue.js'

/** A call with more data would block the server for long, and on a slow network, its connection would appear to be dead. */
const MAX_CALL_BYTES = 2 ** 19

const RESULT_KINDS = new Set<ScriptOperation['kind']>(['acquireOrResult', 'releaseWithResult', 'forget', 'resultTtl', 'readResult'])

/** A submitted operation, and the promise that waits for its reply. */
export interface ScriptOperation extends Operation<unknown> {
  /** The state key of its lock. */
  readonly key: string
  /** When its timeout starts. */
  startedAtMs: number
  /** Whether it was already sent on a connection that was lost, so that the server may receive it twice. */
  isRepeated?: boolean
  resolve(result: unknown): void
  reject(failure: unknown): void
}

/** Operations that were sent in one script call. */
export interface ScriptBatch extends ListNode<ScriptBatch> {
  readonly operations: readonly ScriptOperation[]
  readonly callId: string
  readonly sentAtMs: number
  /** The WAIT that follows the call, if any. */
  readonly replicaAck: ReplicaAck | undefined
  readonly connectionId: number
  /** The server quirks that the call was built for. */
  readonly quirks: ServerQuirks
  /** The position of its latest command among the script calls of the pipeline. */
  callNumber: number
  /** Whether it has been sent again after NOSCRIPT. */
  isScriptRetried: boolean
}

/** On a Cluster, this key selects the node of a batch. Each node has its own connection and script cache. */
export function getRoutingKey({ operations }: ScriptBatch): string {
  return (operations[0] as ScriptOperation).key
}

/** An operation is resent once after a lost connection, or on a Cluster until it times out: the next connection may reach another node. */
export function shouldRetry({ retryable, replicaAck, isRepeated }: ScriptOperation, isCluster: boolean): boolean {
  return retryable && replicaAck === undefined && (isRepeated !== true || isCluster)
}

/** Returns the index after the last operation of the batch that starts at `from`. A batch has at least one operation. */
export function findBatchEnd(operations: readonly ScriptOperation[], from: number, batchLimit: number): number {
  const end = Math.min(operations.length, from + batchLimit)
  let totalBytes = 0
  for (let i = from; i < end; i++) {
    totalBytes += operations[i]?.sizeBytes ?? 0
    if (totalBytes > MAX_CALL_BYTES && i > from) return i
  }
  return end
}

export function buildScriptCommand(
  operations: readonly ScriptOperation[],
  script: LuaScript,
  { declareAllKeys, sendFullScript, evicts }: Omit<ServerQuirks, 'oneNamePerCall'>,
  callId: string,
): string[] {
  const count = operations.length
  const args = new Array<string>(4 + 2 * count)
  args[0] = sendFullScript ? 'EVAL' : 'EVALSHA'
  args[1] = sendFullScript ? script.source : script.sha1
  args[2] = String(count)
  for (let i = 0; i < count; i++) {
    const { key, text, getText } = operations[i] as ScriptOperation
    args[3 + i] = key
    args[3 + count + i] = getText?.() ?? text
  }
  args[3 + 2 * count] = callId
  if (evicts === true) args[3 + count] = `+${args[3 + count]}`
  const budgetBytes = getReplyBudgetBytes(operations)
  if (budgetBytes > 0) args[3 + count] = `<${budgetBytes} ${args[3 + count]}`
  if (declareAllKeys) declareKeys(args, operations, script)
  return args
}

/** Adds up the limits of a call's reads, so that a large reply can use what small ones leave. */
function getReplyBudgetBytes(operations: readonly ScriptOperation[]): number {
  let totalBytes = 0
  for (const { getReplyLimitBytes } of operations) totalBytes += getReplyLimitBytes?.() ?? 0
  return totalBytes
}

export function hasSeveralNames(operations: readonly ScriptOperation[]): boolean {
  return operations.length > 1 && operations.some(({ key }) => key !== operations[0]?.key)
}

/** Groups operations by lock, preserving their order. A call to a Cluster must not contain the keys of two locks. */
export function groupByKey(operations: readonly ScriptOperation[]): Iterable<ScriptOperation[]> {
  const groups = new Map<string, ScriptOperation[]>()
  for (const operation of operations) {
    const group = groups.get(operation.key)
    if (group === undefined) groups.set(operation.key, [operation])
    else group.push(operation)
  }
  return groups.values()
}

/**
 * Declares the keys that the script derives from the state keys. During a slot migration, a Cluster then rejects a call whose keys are not
 * all on one node, instead of running it on some of them.
 */
function declareKeys(args: string[], operations: readonly ScriptOperation[], script: LuaScript): void {
  const stateKeys = new Set(operations.filter(({ kind }) => kind !== 'grace').map(({ key }) => key))
  const derivedKeys = [...stateKeys].flatMap((state) => getKeyTypes(state).slice(1)).map(([key]) => key)
  for (const { key, kind } of operations) {
    if (RESULT_KINDS.has(kind)) derivedKeys.push(resultKey(key))
  }
  if (script.voterKey !== undefined) derivedKeys.push(script.voterKey)
  args[2] = String(operations.length + derivedKeys.length)
  args.splice(3 + operations.length, 0, ...derivedKeys)
}

/**
 * At process exit, sends the releases and cancellations among `operations`, even those already sent, so that their locks are free before
 * the leases expire. Other operations are dropped: a lock granted now would have no holder.
 *
 * The process can no longer react to an error reply, so each call has one name and declares all its keys. The first reply to the closed
 * socket resets the connection, which discards what is still unsent. So one call loads the script, and the others follow it by hash, which
 * is short. They are then repeated with the source, for another server that lacks the script.
 */
export function flushReleasesOnExit(
  client: RoutingClient,
  script: LuaScript,
  operations: readonly ScriptOperation[],
  knownQuirks: ServerQuirks,
): void {
  const send = (groups: readonly ScriptOperation[][], sendFullScript: boolean): void => {
    for (const group of groups) {
      const args = buildScriptCommand(group, script, { declareAllKeys: true, sendFullScript }, createCallId(client.lockDatabase))
      const key = group[0]?.key
      if (client.sendOnExit) client.sendOnExit(args, key)
      else client.command(args, key).catch(() => {})
    }
  }
  const groups = [...groupByKey(operations.filter(({ kind }) => kind.startsWith('release')))]
  send(groups.splice(0, 1), true)
  if (!knownQuirks.sendFullScript) send(groups, false)
  send(groups, true)
}
