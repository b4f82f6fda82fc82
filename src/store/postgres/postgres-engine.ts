/**
 * The engine for a table in PostgreSQL. A change is one statement, which has no effect if another process was faster. No transaction stays
 * open between statements, so any pooler will do.
 *
 * The process that last changed a name remembers its text, and need not read it for the next change.
 */

import { pause } from '../../util/bounded.js'
import { systemClock } from '../../util/clock.js'
import { RecentMap } from '../../util/recent-map.js'
import { mapInSlices } from '../../util/slices.js'
import type { Change, Engine, Listed, Listener, Message, Present } from '../documents/engine.js'
import { closedFailure, StoreFailure, type StoreFilter } from '../store.js'
import { channelOf, Ears } from './ears.js'
import { explain, isConflict } from './failures.js'
import { Lanes } from './lanes.js'
import { Link } from './link.js'
import { Pruning } from './pruning.js'
import { ServerTime } from './server-time.js'
import type { Driver, Row, Session } from './session.js'
import { prepareTable } from './set-up.js'
import { LISTED, type LockableRow, type Table, textOf, type Written } from './table.js'

/** How often a change is tried while others are faster. */
const MOST_ROUNDS = 100
/** After this time without an answer, {@link PostgresEngine.problem} says so. */
const SILENT_MS = 500
/** How many texts are remembered. */
const REMEMBERED = 10_000

export interface PostgresSettings {
  readonly driver: Driver
  /** For the connection on which messages arrive. Undefined: {@link driver}. */
  readonly listen: Driver | undefined
  readonly table: Table
  readonly create: boolean
  readonly prefix: string
}

/** What this process remembers of a row. */
interface Known {
  /** 0: there is no row. */
  readonly version: number
  /** The first line of the text. */
  readonly text: string | undefined
  /** The second line; undefined: it was not read. */
  readonly queue: string | null | undefined
  /** Other processes change it too, so it has to be read before each change. */
  readonly isShared: boolean
}

const UNKNOWN: Known = { version: 0, text: undefined, queue: null, isShared: true }

/** One call of {@link Engine.change}. */
interface Job {
  readonly firstLine: boolean
  readonly step: (present: Present) => Change<unknown>
  readonly resolve: (result: unknown) => void
  readonly reject: (error: unknown) => void
}

/** The jobs of one name in a batch. */
interface Entry {
  readonly key: string
  readonly jobs: readonly Job[]
  /** All jobs need only the first line of the text. */
  readonly firstLine: boolean
  isGuarded: boolean
  /**
   * The version at which a guard refused the change. If the next attempt is refused at the same version, no other process was faster: a
   * transaction guards the name.
   */
  guardedAt?: number | undefined
}

interface Planned extends Written {
  readonly entry: Entry
  readonly results: readonly unknown[]
}

export class PostgresEngine implements Engine {
  readonly knowsDeath = false
  readonly isSteady = false
  private failure: StoreFailure | undefined
  private readonly link: Link
  private readonly ears: Ears
  private known = new RecentMap<string, Known>(REMEMBERED)
  private readonly time = new ServerTime()
  private readonly lanes = new Lanes<Job>((batch) =>
    this.run(batch.map(([key, jobs]) => ({ key, jobs, firstLine: jobs.every((job) => job.firstLine), isGuarded: false }))),
  )
  private readonly pruning: Pruning
  private closed = false

  constructor(private readonly settings: PostgresSettings) {
    const { driver, listen, table } = settings
    const told = (error: unknown) => this.explain(error)
    const events = {
      opened: (session: Session) => this.opened(session),
      notified: (channel: string, text: string) => this.ears.heard(channel, text, this.link),
      lost: (error: Error) => this.lost(error),
    }
    this.link = new Link(driver.connect, events, told)
    this.pruning = new Pruning(table, (text) => this.link.ask(text))
    this.ears = new Ears(this.link, (listen ?? driver).connect, listen !== undefined, told)
  }

  get problem(): StoreFailure | undefined {
    const { silentMs } = this.link
    if (silentMs < SILENT_MS) return this.failure
    return this.explain(new Error(`no answer for ${(silentMs / 1_000).toFixed(1)} s`))
  }

  get canWake(): boolean {
    return this.ears.isHeard !== false
  }

  readonly guardRow = (name: string): LockableRow => {
    const { table, prefix } = this.settings
    const key = keyOf(prefix + name)
    const isLocked = () =>
      this.ask(table.guarded, key).then(
        (rows) => rows.length > 0,
        // The row was changed meanwhile, so its state is unknown.
        (error) => isConflict(error) || Promise.reject(error),
      )
    return { table: table.path, key, isLocked }
  }

  get behindMs(): number {
    return this.time.isKnown ? this.time.behindMs : 0
  }

  momentOf(timeMs: number): number {
    return this.time.momentOf(timeMs)
  }

  change<Result>(name: string, step: (present: Present) => Change<Result>, firstLine = false): Promise<Result> {
    if (this.closed) return Promise.reject(closedFailure())
    return new Promise<Result>((resolve, reject) => {
      this.lanes.add(keyOf(this.settings.prefix + name), { step, firstLine, resolve: resolve as (result: unknown) => void, reject })
    })
  }

  async list({ name, prefix = '' }: StoreFilter, mark: string, from?: string): Promise<Listed> {
    const { table, prefix: own } = this.settings
    const key = keyOf(own + (name ?? prefix))
    const [first, ...rows] = await this.ask(name === undefined ? table.list : table.show, JSON.stringify([mark, key, from ?? key]))
    const next = rows.length > LISTED ? textOf(rows.pop(), 'name') : undefined
    const texts = await mapInSlices(rows, (row) => ({
      name: nameOf(textOf(row, 'name')).slice(own.length),
      text: joined(textOf(row, 'state'), row.queue),
    }))
    return { nowMs: Number(textOf(first, 'state')), texts, isListening: () => true, next }
  }

  async listen(session: string, listener: Listener): Promise<() => Promise<void>> {
    await this.ears.listen(session, listener)
    this.pruning.begin()
    return () => this.ears.leave(session, listener)
  }

  watch(): void {}

  async haveEnded(): Promise<boolean> {
    return false
  }

  async close(): Promise<void> {
    this.closed = true
    this.pruning.close()
    this.ears.close()
    this.link.close()
  }

  private async ask(text: string, parameter: string): Promise<readonly Row[]> {
    try {
      const rows = await this.link.ask(text, parameter).catch((error) => {
        // Somebody has dropped the table. The new connection creates it again.
        const isGone = error instanceof StoreFailure && error.replyCode === '42P01' && this.settings.create
        return isGone ? this.link.ask(text, parameter) : Promise.reject(error)
      })
      this.failure = undefined
      return rows
    } catch (error) {
      if (error instanceof StoreFailure && error.kind === 'unreachable' && !this.closed) this.failure = error
      throw error
    }
  }

  private async run(entries: readonly Entry[]): Promise<void> {
    let left = entries
    try {
      for (let round = 0; left.length > 0; round++) {
        if (round === MOST_ROUNDS) throw new StoreFailure('unreachable', `PostgreSQL: others were faster ${MOST_ROUNDS} times`)
        if (round > 2) await pause(systemClock, Math.random() * 2 * round)
        left = await this.attempt(left)
      }
    } catch (error) {
      for (const { jobs } of left) for (const { reject } of jobs) reject(error)
    }
  }

  /** Returns the entries that have to be tried again. */
  private async attempt(entries: readonly Entry[]): Promise<Entry[]> {
    const again: Entry[] = []
    const planned: Planned[] = []
    const unread = this.time.isKnown ? entries.filter((entry) => !this.knows(entry)) : entries
    if (unread.length > 0) await this.read(unread)
    for (const entry of entries) {
      const isFresh = unread.includes(entry)
      const plan = this.plan(entry)
      if (plan === undefined) continue
      if (plan.text !== undefined) planned.push(plan as Planned)
      // If nothing is to be written, the reply must be based on what was just read, not on what was remembered.
      else if (isFresh) settle(entry, plan.results)
      else {
        again.push(entry)
        this.distrust(entry.key)
      }
    }
    if (planned.length > 0) again.push(...(await this.write(planned)))
    return again
  }

  private knows({ key, firstLine }: Entry): boolean {
    const known = this.known.get(key)
    return known?.isShared === false && (firstLine || known.queue !== undefined)
  }

  private async read(entries: readonly Entry[]): Promise<void> {
    const sentMs = systemClock.now()
    const [first, ...rows] = await this.ask(
      this.settings.table.read,
      JSON.stringify(entries.map(({ key, firstLine }) => [key, firstLine ? '' : 'all'])),
    )
    this.time.heard(Number(textOf(first, 'number')), sentMs)
    const found = new Map(rows.map((row) => [textOf(row, 'name'), row]))
    for (const { key, firstLine } of entries) {
      const before = this.known.get(key)
      const version = Number(textOf(found.get(key), 'number'))
      const { state, queue = null } = found.get(key) ?? {}
      const isShared = before !== undefined && before.version !== version
      this.known.set(key, { version, text: state ?? undefined, queue: firstLine ? undefined : queue, isShared })
    }
  }

  /** Applies the steps to the text. Undefined: one of them threw, and all jobs were rejected. */
  private plan(entry: Entry): (Omit<Planned, 'text'> & { readonly text: string | null | undefined }) | undefined {
    const known = this.known.get(entry.key) ?? UNKNOWN
    const nowMs = this.time.now()
    const messages: Message[] = []
    const results: unknown[] = []
    const before = known.text === undefined ? undefined : joined(known.text, entry.firstLine ? null : known.queue)
    let text: string | null | undefined
    let rightUntilMs = Number.POSITIVE_INFINITY
    let endsMs = Number.POSITIVE_INFINITY
    let newToken: number | undefined
    try {
      for (const { step } of entry.jobs) {
        const present = text === undefined ? before : (text ?? undefined)
        const change = step({ text: present, nowMs, isListening: () => true, isGuarded: entry.isGuarded })
        results.push(change.result)
        messages.push(...change.messages)
        if (change.text !== undefined) text = change.text
        endsMs = change.endsMs
        rightUntilMs = Math.min(rightUntilMs, change.rightUntilMs)
        newToken = change.newToken ?? newToken
      }
    } catch (error) {
      for (const { reject } of entry.jobs) reject(error)
      return undefined
    }
    const told = messages.map((message) => [channelOf(message.session), message.text] as const)
    // A random first version, so that nobody mistakes the row for an earlier one that was deleted.
    const version = known.version === 0 ? -Math.ceil(Math.random() * 2 ** 48) : known.version
    const [line, queue = null] = text?.split('\n') ?? []
    const state = { text: text === null ? null : line, queue: entry.firstLine ? undefined : queue }
    return {
      entry,
      key: entry.key,
      before: version,
      isNew: known.version === 0,
      results,
      ...state,
      endsMs,
      rightUntilMs,
      newToken,
      messages: told,
    }
  }

  private async write(planned: readonly Planned[]): Promise<Entry[]> {
    const { table } = this.settings
    const sentMs = systemClock.now()
    const step = Math.ceil(Math.random() * 1_000)
    const [row] = await this.ask(table.write, table.parameter(planned, step)).catch((error) => {
      for (const { key } of planned) this.distrust(key)
      if (isConflict(error)) return []
      throw error
    })
    if (row === undefined) return planned.map(({ entry }) => entry)
    this.time.heard(Number(textOf(row, 'now')), sentMs)
    const [done, guarded] = ['done', 'guarded'].map((column) => new Set(JSON.parse(textOf(row, column)) as string[])) as [
      Set<string>,
      Set<string>,
    ]
    const again: Entry[] = []
    for (const { entry, key, before, text, queue, results } of planned) {
      const { version, queue: formerQueue, isShared } = this.known.get(key) ?? UNKNOWN
      if (done.has(key)) {
        this.known.set(key, {
          version: version === 0 ? before : before + step,
          text: text ?? undefined,
          queue: queue === undefined ? formerQueue : queue,
          isShared,
        })
        settle(entry, results)
        continue
      }
      this.distrust(key)
      entry.isGuarded = guarded.has(key) && entry.guardedAt === version
      entry.guardedAt = guarded.has(key) ? version : undefined
      again.push(entry)
    }
    return again
  }

  /** Makes sure that the text is read before the next change. */
  private distrust(key: string): void {
    const known = this.known.get(key)
    if (known !== undefined) this.known.set(key, { ...known, isShared: true })
  }

  private async opened(session: Session): Promise<void> {
    await prepareTable(session, this.settings.table, this.settings.create)
    await this.ears.opened(session, this.link)
  }

  private lost(error: Error): void {
    // Statements under way may have been carried out, and others may have changed texts since.
    this.known = new RecentMap(REMEMBERED)
    this.ears.lost(error, this.link)
  }

  private explain(error: unknown): StoreFailure {
    const { driver, table } = this.settings
    return explain(error, driver.where, table)
  }
}

function settle({ jobs }: Entry, results: readonly unknown[]): void {
  for (const [i, { resolve }] of jobs.entries()) resolve(results[i])
}

function joined(line: string, queue: string | null | undefined): string {
  return queue ? `${line}\n${queue}` : line
}

/** Escapes a name as in JSON, because PostgreSQL refuses texts with a NUL. */
function keyOf(name: string): string {
  return JSON.stringify(name).slice(1, -1)
}

function nameOf(key: string): string {
  return JSON.parse(`"${key}"`)
}
