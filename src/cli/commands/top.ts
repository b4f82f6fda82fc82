/** `halocksmith top`: a live, interactive view of holders and waiters. */

import { emitKeypressEvents } from 'node:readline'
import { stripVTControlCharacters } from 'node:util'
import { supportsGuard } from '../../labels.js'
import { countRequests, isLimiter, type LockGroup } from '../../locks/limiter-summary.js'
import type { QueryResult } from '../../locks/lock-info.js'
import { getWaitHint } from '../../locks/wait-reason.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { escapeControls } from '../../util/quote.js'
import { setTimeout } from '../../util/time/native-timers.js'
import type { ParsedArgs } from '../args/options.js'
import { toStoreFlags } from '../args/store-options.js'
import { formatCommand } from '../output/advice.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { hidePasswords } from '../output/passwords.js'
import { createStyler, getDisplayWidth, truncate, wrapCharacters, wrapWords } from '../output/table.js'
import { isTerminal } from '../output/terminal.js'
import {
  formatDetails,
  formatGracePeriod,
  formatHolder,
  formatList,
  formatLockTable,
  formatRequester,
  formatStore,
  type Listing,
  toQueryFilter,
} from './list.js'
import { listWithRuns } from './lock-groups.js'
import { describeMissingStore, queryExisting, queryOrReport } from './missing-store.js'

const REFRESH_INTERVAL_MS = 1_000
/** Escape sequences that switch to the alternate screen and hide the cursor, and that undo both. */
const ENTER_ALT_SCREEN = '\u001b[?1049h\u001b[?25l'
const LEAVE_ALT_SCREEN = '\u001b[?25h\u001b[?1049l'
/** Rows that show no lock: two for the title, the table header and the footer. */
const RESERVED_ROWS = 4
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export async function topCommand(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const filter = toQueryFilter(parsed)
  const toListing = async (snapshot: QueryResult): Promise<Listing> => {
    const groups = await listWithRuns(locksmith, snapshot, filter.prefix)
    return { groups: groups.sort((a, b) => countRequests(b.pending) - countRequests(a.pending)), gracePeriod: snapshot.gracePeriod }
  }
  // Query before switching screens, so that an error stays visible below the prompt.
  const listing = await toListing(await queryOrReport(locksmith, options, filter))
  if (!isTerminal(0) || !isTerminal(1)) return { code: EXIT.success, output: formatList(locksmith, listing, filter.prefix) }
  const query = async () => toListing(await queryExisting(locksmith, options, filter))
  const screen = new TopScreen(
    query,
    hidePasswords(formatStore(locksmith)),
    toStoreFlags(options),
    supportsGuard(locksmith),
    listing,
    describeMissingStore(options),
  )
  const signal = await screen.run()
  return { code: EXIT.success, signal }
}

/** A lock and a rate limiter can have the same name. */
const isSameGroup = (a: LockGroup, b: LockGroup | undefined): boolean => a.name === b?.name && isLimiter(a) === isLimiter(b)

/** Returns the totals for the title. Of a limiter, only the concurrency slots count as held. */
function formatTotals(groups: readonly LockGroup[]): string {
  const limiters = groups.filter(isLimiter).length
  const locks = groups.length - limiters
  const held = groups.reduce((sum, group) => sum + (group.limiter?.slots ?? group.held.length), 0)
  const waiting = groups.reduce((sum, group) => sum + countRequests(group.pending), 0)
  const limiterCount = limiters === 0 ? '' : `, ${limiters} rate ${limiters === 1 ? 'limiter' : 'limiters'}`
  return `${locks} ${locks === 1 ? 'lock' : 'locks'}${limiterCount}, ${held} held, ${waiting} waiting`
}

/** Returns the two rows of the title. The second is blank if the store and the totals fit in the first. */
function formatTitle(storeLabel: string, totals: string, columns: number): string[] {
  const title = `halocksmith  ${storeLabel}`
  if (getDisplayWidth(`${title}  ${totals}`) <= columns) return [`${title}  ${totals}`, '']
  return [getDisplayWidth(title) <= columns ? title : shortenStoreLabel(storeLabel, columns), truncate(totals, columns)]
}

/** Truncates a long path or list of servers. The database and the prefix follow it, and a mistake in those is harder to notice. */
function shortenStoreLabel(label: string, columns: number): string {
  const locationEnd = label.search(/, (database|prefix) |$/)
  const namespace = label.slice(locationEnd)
  const location = truncate(label.slice(0, locationEnd), Math.max(1, columns - getDisplayWidth(namespace)))
  return truncate(location + namespace, columns)
}

/** Returns the rows of the screen that the lines take. A line that the terminal wrapped would move the rest of the frame. */
function toScreenRows(lines: readonly string[], columns: number): string[] {
  return lines.flatMap((line) => {
    const visible = hidePasswords(line)
    const plain = stripVTControlCharacters(visible)
    return getDisplayWidth(plain) <= columns ? [visible] : wrapCharacters(plain, columns)
  })
}

const highlight = (row: string, columns: number): string =>
  `\u001b[7m${row}${' '.repeat(Math.max(0, columns - getDisplayWidth(row)))}\u001b[27m`

interface KeyPress {
  readonly name?: string
  readonly ctrl?: boolean
  readonly meta?: boolean
}

class TopScreen {
  /** Filters by a substring of the lock name, a holder or a waiter. */
  private search = ''
  private isTyping = false
  /** The selection follows this lock or limiter when the order changes. */
  private selected: LockGroup | undefined
  /** The lock or limiter whose details are shown, or undefined in the list view. */
  private opened: LockGroup | undefined
  private quit: (signal?: NodeJS.Signals) => void = () => {}

  constructor(
    private readonly query: () => Promise<Listing>,
    private readonly storeLabel: string,
    private readonly storeFlags: ParsedArgs['values'],
    private readonly canGuard: boolean,
    private listing: Listing,
    private errorMessage = '',
  ) {}

  /** Runs until the user quits or a signal arrives. Resolves to the signal, if any. */
  async run(): Promise<NodeJS.Signals | undefined> {
    const { stdin, stdout } = process
    let hasQuit = false
    const quitting = new Promise<NodeJS.Signals | undefined>((resolve) => {
      this.quit = (signal) => {
        hasQuit = true
        resolve(signal)
      }
    })
    const draw = () => this.draw()
    const onKeyPress = (text: string | undefined, key: KeyPress) => this.onKeyPress(text, key)
    const onSignal = (signal: NodeJS.Signals) => this.quit(signal)
    emitKeypressEvents(stdin)
    stdin.setRawMode(true)
    stdin.on('keypress', onKeyPress)
    stdout.on('resize', draw)
    for (const signal of SIGNALS) process.on(signal, onSignal)
    stdout.write(ENTER_ALT_SCREEN)
    try {
      while (!hasQuit) {
        draw()
        await Promise.race([quitting, new Promise((resolve) => setTimeout(resolve, REFRESH_INTERVAL_MS).unref())])
        // The user can quit even while the store is not responding.
        if (!hasQuit) await Promise.race([quitting, this.refresh()])
      }
      return await quitting
    } finally {
      stdout.write(LEAVE_ALT_SCREEN)
      stdout.off('resize', draw)
      stdin.off('keypress', onKeyPress)
      stdin.setRawMode(false)
      stdin.pause()
      for (const signal of SIGNALS) process.off(signal, onSignal)
    }
  }

  private async refresh(): Promise<void> {
    try {
      this.listing = await this.query()
      this.errorMessage = ''
    } catch (error) {
      // The last locks stay on the screen. The end of a grace period would move with the clock.
      this.listing = { ...this.listing, gracePeriod: undefined }
      this.errorMessage = `refresh failed: ${(error as Error).message}`
    }
  }

  private onKeyPress(text: string | undefined, key: KeyPress): void {
    if (key.ctrl && key.name === 'c') return this.quit()
    if (this.isTyping) this.onSearchKey(text, key)
    else if (key.name === 'q') return this.quit()
    else this.onNavigationKey(text, key)
    this.draw()
  }

  private onSearchKey(text = '', { name, ctrl, meta }: KeyPress): void {
    if (name === 'escape') this.search = ''
    if (name === 'return' || name === 'escape') this.isTyping = false
    else if (name === 'backspace') this.search = [...this.search].slice(0, -1).join('')
    else if (!ctrl && !meta && text !== '' && escapeControls(text) === text) this.search += text
    else this.moveSelection(name)
  }

  private onNavigationKey(text: string | undefined, { name }: KeyPress): void {
    if (text === '/') {
      this.isTyping = true
      this.opened = undefined
    } else if (name === 'escape' || name === 'left') {
      if (this.opened === undefined) this.search = ''
      this.opened = undefined
    } else if (name === 'return' || name === 'right') this.opened = this.groups[this.getSelectedIndex()]
    else if (name === 'k') this.moveSelection('up')
    else if (name === 'j') this.moveSelection('down')
    else this.moveSelection(name)
  }

  private moveSelection(key: string | undefined): void {
    const page = Math.max(1, (process.stdout.rows || 24) - RESERVED_ROWS)
    const steps: Readonly<Record<string, number>> = {
      up: -1,
      down: 1,
      pageup: -page,
      pagedown: page,
      home: Number.NEGATIVE_INFINITY,
      end: Number.POSITIVE_INFINITY,
    }
    const offset = key !== undefined && Object.hasOwn(steps, key) ? (steps[key] as number) : 0
    const index = Math.max(0, Math.min(this.getSelectedIndex() + offset, this.groups.length - 1))
    if (offset !== 0) this.selected = this.groups[index]
  }

  private get groups(): readonly LockGroup[] {
    const needle = this.search.toLowerCase()
    if (needle === '') return this.listing.groups
    return this.listing.groups.filter(({ name, held, pending }) =>
      [name, ...[...held, ...pending].flatMap((info) => [formatHolder(info), formatRequester(info)])].some((text) =>
        text.toLowerCase().includes(needle),
      ),
    )
  }

  private getSelectedIndex(): number {
    const index = this.groups.findIndex((group) => isSameGroup(group, this.selected))
    return Math.max(0, index)
  }

  private draw(): void {
    const { rows, columns } = process.stdout
    // Some terminals report no size.
    const height = rows || 24
    // Some terminals wrap as soon as the last column is written.
    const width = (columns || 80) - 1
    const style = createStyler(process.stdout)
    const filterNote = this.search === '' ? '' : `, matching ${JSON.stringify(this.search)}`
    const title = formatTitle(this.storeLabel, formatTotals(this.groups) + filterNote, width)
    const footer = this.renderFooter(width, style)
    const notice = this.renderGracePeriod(width, height - RESERVED_ROWS - 1)
    const bodyRows = height - 3 - notice.length
    const body = this.opened === undefined ? this.renderList(width, bodyRows) : this.renderDetails(this.opened, width, bodyRows)
    const blank = Array<string>(Math.max(0, bodyRows - body.length)).fill('')
    // Overwrite the previous frame. Clearing the screen first would flicker.
    const lines = [...title.map((row) => style('bold', row)), ...notice, ...body, ...blank, footer].slice(-height)
    process.stdout.write(`\u001b[H${lines.map((line) => `${line}\u001b[K`).join('\r\n')}\u001b[J`)
  }

  private get isPaused(): boolean {
    return this.listing.gracePeriod !== undefined
  }

  private renderGracePeriod(columns: number, maxRows: number): string[] {
    return toScreenRows(formatGracePeriod(this.listing.gracePeriod, { isTTY: true, columns }), columns).slice(0, Math.max(0, maxRows))
  }

  private renderFooter(width: number, style: ReturnType<typeof createStyler>): string {
    if (this.isTyping) return truncate(`/${this.search}_`, width)
    if (this.errorMessage !== '') return style('red', truncate(escapeControls(hidePasswords(this.errorMessage)), width))

    const keyHelp = this.opened === undefined ? '↑↓ select  ⏎ details  / search  q quit' : 'esc back  q quit'
    return style('dim', truncate(keyHelp, width))
  }

  private renderDetails(opened: LockGroup, columns: number, maxRows: number): string[] {
    const group = this.listing.groups.find((candidate) => isSameGroup(candidate, opened))
    if (group === undefined) {
      const state = isLimiter(opened) ? 'is idle' : 'has no holders or waiters'
      return toScreenRows([`${escapeControls(opened.name)} ${state}`], columns).slice(0, maxRows)
    }

    const details = toScreenRows(formatDetails(group, { isTTY: true, columns }), columns)
    const hint = this.isPaused ? [] : toScreenRows(wrapWords(getWaitHint(group, this.canGuard).join(' '), columns), columns)
    if (details.length <= maxRows) return [...details, ...hint].slice(0, maxRows)

    const more = `and ${details.length - maxRows + 1} more lines`
    const advice = `${more}. To see all: ${formatCommand('show', this.storeFlags, group.name)}`
    // A truncated command would name another lock.
    const rest = getDisplayWidth(advice) <= columns ? advice : `${more}, which the show command lists`
    return [...details.slice(0, maxRows - 1), truncate(rest, columns)]
  }

  private renderList(columns: number, maxRows: number): string[] {
    const { groups } = this
    if (groups.length === 0) return [this.search === '' ? 'no locks' : 'no matching locks']

    // Scroll to keep the selected lock visible.
    const selectedIndex = this.getSelectedIndex()
    const firstIndex = Math.max(0, selectedIndex - maxRows + 2)
    const candidates = groups.slice(firstIndex, firstIndex + maxRows - 1)
    const [[header = ''] = [], ...entries] = formatLockTable(candidates, { isTTY: true, columns }, this.canGuard && !this.isPaused)
    const rowsByEntry = entries.map((lines) => toScreenRows(lines, columns))
    const above = rowsByEntry.slice(0, selectedIndex - firstIndex)
    const [selected = [], ...below] = rowsByEntry.slice(above.length)

    // Long values make a lock take several rows, which may require scrolling further.
    while (above.length > 0 && above.flat().length + selected.length > maxRows - 1) above.shift()
    const [headerRow = ''] = toScreenRows([header], columns)
    return [headerRow, ...above.flat(), ...selected.map((row) => highlight(row, columns)), ...below.flat()].slice(0, maxRows)
  }
}
