/** The operations of the Lua script, and the EVAL or EVALSHA command that runs a batch of them. */

import type { ListNode } from '../../../util/collections/linked-list.js'
import type { ReplicaAck } from '../pipeline/replica-ack-queue.js'
import type { LuaScript } from '../script.js'
import { getKeyTypes, resultKey } from './keys.js'
import type { OperationReply } from './replies.js'
import type { ServerQuirks } from './server-quirks.js'

/** One operation of the script, and the promise that waits for its reply. */
export interface ScriptOperation {
  readonly key: string
  readonly text: string
  /** When its timeout starts. */
  startedAtMs: number
  /** Undefined if no replica has to acknowledge the operation. */
  readonly replicaAck: ReplicaAck | undefined
  /** Whether it was already sent on a connection that was lost, so that the server may receive it twice. */
  isRepeated?: boolean
  /** Converts the reply to the result. @throws StoreFailure if the reply is malformed */
  parse(reply: OperationReply): unknown
  resolve(result: unknown): void
  reject(failure: unknown): void
}

/** Operations that were sent in one script call. */
export interface ScriptBatch extends ListNode<ScriptBatch> {
  readonly operations: readonly ScriptOperation[]
  readonly sentAtMs: number
  /** The WAIT that follows the call, if any. */
  readonly replicaAck: ReplicaAck | undefined
  readonly connectionId: number
  /** The server quirks that the call was built for. */
  readonly quirks: ServerQuirks
}

/** Operations that are safe to run twice: renew, inspect, downgrade, forget, and claims that do not queue. */
const REPEATABLE = /^(?:[RQWG]|[AO](?: \S+){7} 0 )/

/**
 * Whether to resend an operation after its connection was lost. Queuing claims are not resent, because they poll anyway, and neither are
 * releases, because the second one would find nothing. An operation is resent once, or on a Cluster until it times out, because the next
 * connection may reach another node.
 */
export function isRetryable({ text, replicaAck, isRepeated }: ScriptOperation, isCluster: boolean): boolean {
  return (isRepeated !== true || isCluster) && replicaAck === undefined && REPEATABLE.test(text)
}

/** Builds the command that runs the script with these operations. */
export function buildScriptCommand(
  operations: readonly ScriptOperation[],
  script: LuaScript,
  { declareAllKeys, sendFullScript }: ServerQuirks,
): string[] {
  const count = operations.length
  const args = new Array<string>(3 + 2 * count)
  args[0] = sendFullScript ? 'EVAL' : 'EVALSHA'
  args[1] = sendFullScript ? script.source : script.sha1
  args[2] = String(count)
  for (let i = 0; i < count; i++) {
    const { key, text } = operations[i] as ScriptOperation
    args[3 + i] = key
    args[3 + count + i] = text
  }
  if (declareAllKeys) declareKeys(args, operations, script)
  return args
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
  const stateKeys = new Set(operations.map(({ key }) => key))
  const derivedKeys = [...stateKeys].flatMap((state) => getKeyTypes(state).slice(1)).map(([key]) => key)
  for (const { key, text } of operations) if (/^[ODG]/.test(text)) derivedKeys.push(resultKey(key))
  if (script.voterKey !== undefined) derivedKeys.push(script.voterKey)
  args[2] = String(operations.length + derivedKeys.length)
  args.splice(3 + operations.length, 0, ...derivedKeys)
}
