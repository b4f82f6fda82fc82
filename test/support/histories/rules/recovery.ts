import type { HealedRecord, HistoryEvent } from '../history.js'
import { getProcessLabel } from './exclusion.js'

const NS_PER_MS = 1_000_000

/** After the last fault, every process acquires every lock again within the recovery time. */
export class RecoveryRule {
  #healed: HealedRecord | undefined
  /** The pairs of process and lock that have not been acquired since the last fault. */
  readonly #missing = new Set<string>()

  check(event: HistoryEvent): string[] {
    if (event.kind === 'healed') {
      this.#healed = event
      for (const process of event.processes) for (const name of event.names) this.#missing.add(formatPair(process, name))
    }
    if (event.kind !== 'in' || this.#healed === undefined) return []
    const pair = formatPair(getProcessLabel(event.holder), event.name)
    if (!this.#missing.delete(pair)) return []
    const tookMs = Number(event.atNs - this.#healed.atNs) / NS_PER_MS
    return tookMs > this.#healed.recoverMs ? [`${pair}: not reacquired until ${tookMs.toFixed(0)} ms after the last fault`] : []
  }

  missing(): string[] {
    return [...this.#missing].map((pair) => `${pair}: never reacquired after the last fault`)
  }
}

const formatPair = (process: string, name: string): string => `process ${process}, lock '${name}'`
