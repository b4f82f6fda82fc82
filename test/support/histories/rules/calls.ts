import type { CallKind, CompletionRecord, HistoryEvent, InvocationRecord } from '../history.js'
import { getProcessLabel } from './exclusion.js'

/** A call counts as hung this long after its time limit. A shorter delay can be caused by a busy machine. */
const HANG_THRESHOLD_MS = 10_000
const NS_PER_MS = 1_000_000

/** The valid results of each call. `shared` means that `once()` received the result of another caller. */
const VALID_RESULTS: Readonly<Record<CallKind, readonly string[]>> = {
  acquire: ['granted', 'shared', 'timed out', 'unavailable', 'aborted'],
  attempt: ['granted', 'busy', 'unavailable', 'aborted'],
  extend: ['extended', 'lost', 'unavailable'],
  release: ['released', 'lost', 'unavailable'],
}

/** Every call settles with a valid result, at the latest shortly after its time limit. */
export class CallRule {
  /** Number of calls for each result. */
  readonly resultCounts: Record<string, number> = {}
  readonly #pending = new Map<string, InvocationRecord>()
  readonly #killed = new Set<string>()
  readonly #stoppedAtNs = new Map<string, bigint>()
  readonly #hangThresholdMs: number

  constructor(timeoutFactor = 1) {
    this.#hangThresholdMs = timeoutFactor * HANG_THRESHOLD_MS
  }

  check(event: HistoryEvent): string[] {
    switch (event.kind) {
      case 'ask':
        // A process can still write records between its `killed` record and its death.
        if (!this.#killed.has(getProcessLabel(event.holder))) this.#pending.set(event.holder, event)
        return []
      case 'told':
        return this.#checkResult(event)
      case 'stopped':
        if (!this.#stoppedAtNs.has(event.process)) this.#stoppedAtNs.set(event.process, event.atNs)
        return []
      case 'continued':
        this.#extendLimits(event.process, event.atNs)
        return []
      case 'killed':
        this.#killed.add(event.process)
        for (const holder of this.#pending.keys()) if (getProcessLabel(holder) === event.process) this.#pending.delete(holder)
        return []
      default:
        return []
    }
  }

  /** Reports the calls that should have settled by `atNs`, each only once. */
  overdue(atNs: bigint): string[] {
    return [...this.#pending.values()].flatMap((invocation) => {
      if (msSince(invocation, atNs) <= invocation.boundMs + this.#hangThresholdMs) return []
      this.#pending.delete(invocation.holder)
      return [`${formatCall(invocation)} hangs: still pending ${this.#hangThresholdMs} ms after its time limit of ${invocation.boundMs} ms`]
    })
  }

  /** Reports the calls that are still pending after all processes have exited. */
  unsettled(): string[] {
    return [...this.#pending.values()].map((invocation) => `${formatCall(invocation)} never settled`)
  }

  /** The time for which a process was stopped does not count toward the limits of its calls. */
  #extendLimits(process: string, continuedAtNs: bigint): void {
    const stoppedMs = Math.round(Number(continuedAtNs - (this.#stoppedAtNs.get(process) ?? continuedAtNs)) / NS_PER_MS)
    this.#stoppedAtNs.delete(process)
    for (const [holder, invocation] of this.#pending) {
      if (getProcessLabel(holder) === process) this.#pending.set(holder, { ...invocation, boundMs: invocation.boundMs + stoppedMs })
    }
  }

  #checkResult({ holder, answer, atNs }: CompletionRecord): string[] {
    const invocation = this.#pending.get(holder)
    // The process was killed during the call, or the call was already reported as hung.
    if (invocation === undefined) return []
    this.#pending.delete(holder)
    this.resultCounts[answer] = (this.resultCounts[answer] ?? 0) + 1
    if (!VALID_RESULTS[invocation.call].includes(answer)) return [`${formatCall(invocation)} had an invalid result: ${answer}`]
    const tookMs = msSince(invocation, atNs)
    return tookMs > invocation.boundMs + this.#hangThresholdMs
      ? [`${formatCall(invocation)} took ${tookMs} ms, with a time limit of ${invocation.boundMs} ms`]
      : []
  }
}

const msSince = ({ atNs }: InvocationRecord, nowNs: bigint): number => Math.round(Number(nowNs - atNs) / NS_PER_MS)

const formatCall = ({ call, names, holder, atNs }: InvocationRecord): string =>
  `the ${call} call of ${holder} on '${names.join("', '")}' at ${atNs}`
