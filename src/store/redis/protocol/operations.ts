/** One call of the script: its operations, and the command that carries them out. */

import type { ListNode } from '../../../util/collections/linked-list.js'
import type { ReplicaAck } from '../pipeline/replica-ack-queue.js'
import type { LuaScript } from '../script.js'
import { getKeyTypes, resultKey } from './keys.js'
import type { OperationReply } from './replies.js'
import type { ServerQuirks } from './server-quirks.js'

/** One operation of the script, and the promise that waits for its answer. */
export interface ScriptOperation {
  readonly key: string
  readonly text: string
  /** When its time limit begins. */
  startedAtMs: number
  /** Undefined: replicas are not asked. */
  readonly replicaAck: ReplicaAck | undefined
  /** It was sent before, on a connection that was lost. So the server may get it twice. */
  isRepeated?: boolean
  /** Makes the result from the answer. @throws StoreFailure the answer is not from our script */
  parse(answer: OperationReply): unknown
  resolve(meaning: unknown): void
  reject(failure: unknown): void
}

/** Operations that were sent in one call. */
export interface ScriptBatch extends ListNode<ScriptBatch> {
  readonly operations: readonly ScriptOperation[]
  readonly sentAtMs: number
  /** How replicas confirm all of them. Undefined: they are not asked. */
  readonly replicaAck: ReplicaAck | undefined
  readonly connectionId: number
  /** The server's demands that the call meets. */
  readonly quirks: ServerQuirks
}

/** Operations that may be carried out twice: renewals, queries and the like, and claims that don't wait. */
const REPEATABLE = /^(?:[RQWG]|[AO](?: \S+){7} 0 )/

/**
 * Whether to send an operation once more if its connection was lost. Not a claim with a place in the queue, which is asked for again
 * anyway; and not a release, because a second one would find nothing. On a Cluster it is sent again until its time is over, because the
 * next connection may lead to another node.
 */
export function isRetryable({ text, replicaAck: confirmation, isRepeated }: ScriptOperation, isCluster: boolean): boolean {
  return (isRepeated !== true || isCluster) && confirmation === undefined && REPEATABLE.test(text)
}

/** The command that runs the script with these operations. */
export function buildScriptCommand(
  operations: readonly ScriptOperation[],
  script: LuaScript,
  { declareAllKeys: allKeys, sendFullScript: fullText }: ServerQuirks,
): string[] {
  const count = operations.length
  const args = new Array<string>(3 + 2 * count)
  args[0] = fullText ? 'EVAL' : 'EVALSHA'
  args[1] = fullText ? script.source : script.sha1
  args[2] = String(count)
  for (let i = 0; i < count; i++) {
    const { key, text } = operations[i] as ScriptOperation
    args[3 + i] = key
    args[3 + count + i] = text
  }
  if (allKeys) declareKeys(args, operations, script)
  return args
}

/** Groups operations by name and keeps their order. A call to a Cluster must not have keys of two names. */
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
 * Adds the keys that the script makes from the state keys. While a slot moves, a Cluster then refuses a call whose keys are not all on one
 * node, and does not carry it out on a part of them.
 */
function declareKeys(args: string[], operations: readonly ScriptOperation[], script: LuaScript): void {
  const states = new Set(operations.map(({ key }) => key))
  const others = [...states].flatMap((state) => getKeyTypes(state).slice(1)).map(([key]) => key)
  for (const { key, text } of operations) if (/^[ODG]/.test(text)) others.push(resultKey(key))
  if (script.voterKey !== undefined) others.push(script.voterKey)
  args[2] = String(operations.length + others.length)
  args.splice(3 + operations.length, 0, ...others)
}
