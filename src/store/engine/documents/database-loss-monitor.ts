/**
 * Detects that a database server may have lost grants. Its replies carry a stamp that identifies it, because a pooler can hide a failover.
 * The grace record is stored as the cached result of a lock that nobody holds, so no version lists it or needs another table for it.
 */

import { type GraceRecord, getPause, isRefreshDue, reviseRecord } from '../../grace-record.js'
import {
  type GracePeriod,
  isConnectionRefused,
  type LossCheck,
  type LossListener,
  type LossMonitor,
  type LossReport,
  ONLY_SERVER,
} from '../../loss-monitor.js'
import { StoreFailure } from '../../store.js'
import type { ServerIdentity, ServerObserver, StampedServer } from './server-identity.js'

/** The document store's access to the record. */
export interface RecordAccess {
  /** `apply` may run several times. It returns the text to store, if any. */
  update<Result>(
    apply: (text: string | undefined, earliestMs: number, latestMs: number) => { text?: string; result: Result },
  ): Promise<Result>
  read(): Promise<{ text: string | undefined; nowMs: number }>
}

export class DatabaseLossMonitor implements LossMonitor, ServerObserver {
  private readonly listeners = new Set<LossListener>()
  private stamp: string | undefined
  /** The result of the last check. */
  private record: GraceRecord<unknown> | undefined

  constructor(
    private readonly identity: ServerIdentity,
    private readonly access: RecordAccess,
  ) {
    identity.observer = this
  }

  getServer(): string | undefined {
    return this.identity.isMonitored === false ? undefined : ONLY_SERVER
  }

  watch(listener: LossListener): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  onStamp(stamp: string): void {
    const hasChanged = this.stamp !== undefined && stamp !== this.stamp
    this.stamp = stamp
    if (hasChanged) this.doubt()
  }

  onConnected(): void {
    if (this.stamp !== undefined) this.doubt()
  }

  onRecord(text: string | undefined): void {
    const [known, record] = [this.record, parseRecord(text)]
    if (known === undefined) return
    const isContinued = record?.sinceMs === known.sinceMs && record.usedMs >= known.usedMs
    if (isContinued) return
    this.record = undefined
    this.doubt()
  }

  async check(_server: string, check: LossCheck): Promise<LossReport | undefined> {
    try {
      const seen = { usedMs: (check.remembered as GraceRecord<unknown> | undefined)?.usedMs }
      let report = await this.revise(check, seen, undefined)
      if (this.identity.isMonitored === false) return undefined
      report ??= await this.revise(check, seen, await this.identity.describe())
      this.record = report?.record as GraceRecord<unknown> | undefined
      return report
    } catch (error) {
      if (isConnectionRefused(error as Error)) this.listeners.forEach((listener) => listener.onRefused())
      throw error
    }
  }

  async findGracePeriod(): Promise<GracePeriod | undefined> {
    const { text, nowMs } = await this.access.read()
    const record = parseRecord(text)
    const pause = record && getPause(record, nowMs)
    return pause && { cause: pause.cause, remainingMs: Math.ceil(pause.remainingMs) }
  }

  private doubt(): void {
    for (const listener of this.listeners) listener.onDoubt()
  }

  /**
   * Resolves to undefined if the server has to be described first.
   *
   * @param seen the record's last use as of the previous check, or else of this check's first read
   */
  private revise(
    check: LossCheck,
    seen: { usedMs: number | undefined },
    described: StampedServer | undefined,
  ): Promise<LossReport | undefined> {
    return this.access.update((text, earliestMs, latestMs) => {
      const stored = parseRecord(text)
      const nowMs = Math.ceil(latestMs)
      seen.usedMs ??= stored?.usedMs
      const isDue = stored !== undefined && isRefreshDue(stored, seen.usedMs ?? 0, earliestMs, check.graceMs)
      const server = described ?? (stored && this.recognize(stored.server, check.isRoutine, isDue))
      if (server === undefined) return { result: undefined }
      // The server has changed again since it was described.
      if (server.stamp !== this.stamp) throw new StoreFailure('unreachable', 'the server changed while it was checked. Retry later')

      const revised = reviseRecord(stored, server, nowMs, check, this.identity)
      const mustWrite = revised !== stored || isDue
      const record = mustWrite ? { ...revised, server, usedMs: Math.max(revised.usedMs, nowMs) } : revised
      const result = { stamp: `${server.stamp} ${record.sinceMs}`, record, pause: getPause(record, earliestMs) }
      return mustWrite ? { text: JSON.stringify(record), result } : { result }
    })
  }

  /** Returns the record's server if that is evidently this one, and its description is recent enough. */
  private recognize(server: StampedServer, isRoutine: boolean, isDue: boolean): StampedServer | undefined {
    // Settings can change at any time. One process of the fleet reads them again, when no request waits for it.
    const isOutdated = isRoutine ? isDue : this.identity.hidesRestart(server)
    return server.stamp === this.stamp && !isOutdated ? server : undefined
  }
}

/** A damaged record is replaced like a missing one. */
function parseRecord(text = 'null'): GraceRecord<StampedServer> | undefined {
  try {
    const record = JSON.parse(text)
    return typeof record?.server?.stamp === 'string' ? record : undefined
  } catch {
    return undefined
  }
}
