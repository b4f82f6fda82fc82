/** Checks the promises of the manual against the journal of one fleet. A disturbance excuses only what the manual says that it can cause. */

import type { Entry } from './journal.js'

/** How long after a disturbance a process may still be reconnecting, or learning of a loss. */
const SETTLE_MS = 8_000
/** The time from the end of a job until the store has its result, and from a tick until the call of a process that is busy or starting. */
const LATENCY_MS = 2_000

export interface Job {
  readonly start: Entry
  readonly end: Entry | undefined
  /** Until when the lock protected the job. */
  readonly protectedUntilMs: number
  /** Its process was killed, or its lock was lost for a valid reason. */
  readonly wasInterrupted: boolean
  /** It succeeded, and nothing can have kept its result from the store. */
  readonly isStored: boolean
}

export const getEndMs = ({ atMs, durationMs = 0 }: Entry) => atMs + durationMs
const describe = ({ atMs, id, name, run, code, text }: Entry) =>
  [new Date(atMs).toISOString().slice(11, 23), id, name, run, code, text?.slice(-400).replaceAll('\n', ' ')]
    .filter((part) => part !== undefined)
    .join(' ')

export class Checks {
  readonly violations: string[] = []
  readonly jobs: readonly Job[]

  constructor(
    private readonly entries: readonly Entry[],
    private readonly ttlMs: number,
  ) {
    const ends = new Map(this.select('end').map((end) => [end.job, end]))
    this.jobs = this.select('start').map((start) => this.toJob(start, ends.get(start.job)))
  }

  select(...types: string[]): Entry[] {
    return this.entries.filter(({ type }) => types.includes(type))
  }

  fail(promise: string, ...entries: Entry[]): void {
    this.violations.push(`${promise}: ${entries.map(describe).join(', and ')}`)
  }

  /** Whether the store granted no locks at the time of the entry or just before, or its process was paused or had its lock removed. */
  isDisturbed(entry: Entry): boolean {
    return this.findDisturbances(entry, 'outage', 'grace', 'pause', 'release').length > 0
  }

  /** Every job finishes, unless its process is killed or its lock is lost. */
  noJobCutOff(): void {
    for (const { start, end, wasInterrupted } of this.jobs) {
      if (wasInterrupted || (end !== undefined && end.outcome !== 'cut off')) continue
      if (end === undefined || !this.isDisturbed(end)) this.fail('a job was cut off', { ...start, ...end })
    }
  }

  /** @param getLimit the most jobs under one name that may run when this one starts */
  neverMoreThan(getLimit: (start: Entry) => number): void {
    for (const [index, { start, protectedUntilMs }] of this.jobs.entries()) {
      // A leader can start another job before it learns of a forced release.
      if (protectedUntilMs < start.atMs) continue
      const others = this.jobs.slice(0, index).filter((job) => job.start.name === start.name && job.protectedUntilMs > start.atMs)
      if (others.length >= getLimit(start)) this.fail(`more than ${getLimit(start)} at a time`, ...others.map((job) => job.start), start)
    }
  }

  /** @param getFreshUntilMs until when a successful job keeps the next one under its name from starting */
  notRepeated(promise: string, getFreshUntilMs: (job: Job) => number): void {
    for (const [index, job] of this.jobs.entries()) {
      const next = this.jobs.slice(index + 1).find(({ start }) => start.name === job.start.name)
      if (job.isStored && next !== undefined && next.start.atMs < getFreshUntilMs(job)) this.fail(promise, job.start, next.start)
    }
  }

  /** The ticks are the multiples of `everyMs`. A call that is late skips one run, so only two missed ticks in a row count. */
  oncePerInterval(name: string, everyMs: number): void {
    const runs = this.jobs.filter(({ start }) => start.name === name)
    const manualRuns = this.select('manual')
    this.notRepeated('a scheduled job ran twice in one interval', ({ start }) => {
      if (start.name !== name || manualRuns.some((run) => start.atMs > run.atMs - everyMs && start.atMs < getEndMs(run))) return 0
      const [tick, ready] = ['tick', 'ready'].map((type) => this.select(type).find(({ id }) => id === start.id))
      // A script can take seconds to start. It runs for its own tick, unless it has then waited for whole intervals.
      if (tick !== undefined && ready !== undefined)
        return tick.atMs + (Math.floor(Math.max(0, start.atMs - ready.atMs - LATENCY_MS) / everyMs) + 0.9) * everyMs
      // A run belongs to the tick of its call, which may have waited for the lease of a killed process and then for a run that failed.
      const hasWaited = this.select('warning').some(
        ({ id, code, atMs }) => id === start.id && code === 'WAITING' && atMs < start.atMs && atMs > start.atMs - everyMs,
      )
      const isDelayed = hasWaited || this.findDisturbances(start, 'outage', 'grace', 'pause', 'kill').length > 0
      return (Math.floor((start.atMs - (isDelayed ? LATENCY_MS : 0)) / everyMs) + 0.9) * everyMs
    })
    const disturbances = this.select('outage', 'grace', 'pause', 'kill', 'stop')
    for (const [index, { start }] of runs.entries()) {
      const next = runs[index + 1]?.start
      if (next === undefined || next.atMs - start.atMs < 2.5 * everyMs) continue
      if (!disturbances.some((entry) => entry.atMs < next.atMs && getEndMs(entry) + SETTLE_MS > start.atMs))
        this.fail('a scheduled job was skipped', start, next)
    }
  }

  /** Locks are lost, calls fail, warnings appear and processes exit only for a reason. @param isExpected the recipe's own reasons */
  noSurprises(isExpected: (entry: Entry) => boolean): void {
    for (const entry of this.select('lost')) if (this.findLossCauses(entry).length === 0) this.fail('a lock was lost', entry)
    for (const entry of this.select('error', 'warning', 'exit')) {
      const isLockProblem = entry.type === 'warning' || /LOCK_/.test(`${entry.code} ${entry.text}`)
      const hasReason =
        (entry.type === 'exit' && (entry.code === 0 || this.wasKilled(entry))) ||
        entry.text?.includes('planned failure') ||
        // Jobs wait for each other.
        entry.code === 'WAITING' ||
        (isLockProblem && this.isDisturbed(entry) && !this.isNeedlessPause(entry))
      if (!hasReason && !isExpected(entry)) this.fail(`unexpected ${entry.type}`, entry)
    }
    for (const entry of this.select('violation')) this.fail('the test observed', entry)
  }

  wasDisturbedSince({ atMs }: Entry, agoMs: number): boolean {
    return this.select('outage', 'kill').some((entry) => entry.atMs < atMs && getEndMs(entry) > atMs - agoMs)
  }

  wasStopped({ id, atMs }: Entry): boolean {
    return this.select('stop').some((stop) => stop.id === id && stop.atMs <= atMs)
  }

  wasKilled({ id }: Entry): boolean {
    return this.select('kill').some((kill) => kill.id === id)
  }

  /** A restart or an outage that loses nothing must cause no grace period. One that is expected can begin before its outage has ended. */
  private isNeedlessPause({ code, atMs }: Entry): boolean {
    const isNear = (grace: Entry) => grace.atMs - SETTLE_MS <= atMs && atMs <= getEndMs(grace) + SETTLE_MS
    return code === 'GRACE_PERIOD' && !this.select('grace').some(isNear)
  }

  private findDisturbances({ id, atMs }: Entry, ...types: string[]): Entry[] {
    const applies = (entry: Entry) => entry.id === undefined || entry.id === id || types.includes('kill')
    return this.select(...types).filter((entry) => applies(entry) && entry.atMs <= atMs && atMs <= getEndMs(entry) + SETTLE_MS)
  }

  /** The manual calls an interruption of up to two thirds of the lease safe. A third is left for a busy machine and for reconnecting. */
  private findLossCauses(loss: Entry): Entry[] {
    return this.findDisturbances(loss, 'outage', 'pause', 'release').filter(({ type, name, durationMs = 0 }) =>
      type === 'release' ? name === loss.name : durationMs > this.ttlMs / 3,
    )
  }

  private toJob(start: Entry, end: Entry | undefined): Job {
    const endMs = end?.atMs ?? this.select('exit').find(({ id }) => id === start.id)?.atMs ?? Number.POSITIVE_INFINITY
    const kill = this.select('kill').find(({ id, atMs }) => id === start.id && atMs < endMs + LATENCY_MS)
    const isOwn = ({ id, name }: Entry) => id === start.id && name === start.name
    // A process that is paused before it has stored the result learns of the loss only when it continues.
    const pauses = this.select('pause').filter(({ id, atMs }) => id === start.id && atMs < endMs + LATENCY_MS)
    const toldByMs = Math.max(endMs, ...pauses.map(getEndMs)) + SETTLE_MS
    const loss = this.select('lost').find((entry) => isOwn(entry) && entry.atMs >= start.atMs && entry.atMs < toldByMs)
    const causes = loss === undefined ? [] : this.findLossCauses(loss).filter(({ atMs }) => atMs < endMs + LATENCY_MS)
    // In an outage, the holder is told in time unless its event loop is blocked. A pause or a forced release gives no notice.
    const lateMs = causes.map(({ type, atMs }) => {
      if (type !== 'outage') return atMs
      const lostAtMs = (loss as Entry).atMs
      const block = this.select('blocked').find(
        (entry) => entry.id === start.id && entry.atMs < lostAtMs && lostAtMs < getEndMs(entry) + 200,
      )
      return block?.atMs ?? lostAtMs
    })
    const wasInterrupted = kill !== undefined || causes.length > 0
    const endedInOutage = this.select('outage').some((outage) => outage.atMs < endMs + LATENCY_MS && endMs < getEndMs(outage))
    return {
      start,
      end,
      protectedUntilMs: Math.min(endMs, kill?.atMs ?? endMs, ...lateMs),
      wasInterrupted,
      isStored: end?.outcome === 'done' && !wasInterrupted && !endedInOutage,
    }
  }
}
