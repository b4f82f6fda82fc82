/** `halocksmith top`: who holds and who waits, live. */

import { emitKeypressEvents } from 'node:readline'
import type { Locksmith } from '../../locksmith/locksmith.js'
import { setTimeout } from '../../util/time/native-timers.js'
import type { ParsedArgs } from '../args/options.js'
import type { CliResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { createStyler, escapeControls, getDisplayWidth, truncate } from '../output/table.js'
import { getTerminalInfo, isTerminal } from '../output/terminal.js'
import { countWaitingClaims, formatLockDetails, formatLockTable, formatOwner, groupByName, type LockGroup, toQueryFilter } from './list.js'

const LOOK_EVERY_MS = 1_000
/** Change to the terminal's other screen and hide the cursor, and back. */
const ENTER = '\u001b[?1049h\u001b[?25l'
const LEAVE = '\u001b[?25h\u001b[?1049l'
/** The lines that show no lock: the title, the head of the table, the last line, and an empty one. */
const AROUND = 4
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export async function topCommand(locksmith: Locksmith, parsed: ParsedArgs): Promise<CliResult> {
  const look = async () => groupByName(await locksmith.query(toQueryFilter(parsed)), true)
  if (!isTerminal(0) || !isTerminal(1)) {
    const views = await look()
    return { code: EXIT.success, output: views.length === 0 ? 'no locks' : formatLockTable(views, getTerminalInfo()).join('\n') }
  }
  // Ask before the screen changes, so that an error stays visible below the prompt.
  const views = await look()
  const signal = await new TopScreen(look, views).run()
  return { code: EXIT.success, signal }
}

interface KeyPress {
  readonly name?: string
  readonly ctrl?: boolean
  readonly meta?: boolean
}

class TopScreen {
  private problem = ''
  /** Shows only what has this text in its name, or among its holders and waiters. Empty: shows all. */
  private search = ''
  private isTyping = false
  /** The name that is marked. The mark stays with it when the order changes. */
  private chosen: string | undefined
  /** The name whose holders and waiters are shown. Undefined: the list is shown. */
  private opened: string | undefined
  private end: (signal?: NodeJS.Signals) => void = () => {}

  constructor(
    private readonly look: () => Promise<LockGroup[]>,
    private all: LockGroup[],
  ) {}

  /** Runs until somebody presses q. Resolves to the signal that has ended it, if there was one. */
  async run(): Promise<NodeJS.Signals | undefined> {
    const { stdin, stdout } = process
    let isOver = false
    const ended = new Promise<NodeJS.Signals | undefined>((resolve) => {
      this.end = (signal) => {
        isOver = true
        resolve(signal)
      }
    })
    const draw = () => this.draw()
    const press = (text: string | undefined, key: KeyPress) => this.press(text, key)
    const stop = (signal: NodeJS.Signals) => this.end(signal)
    emitKeypressEvents(stdin)
    stdin.setRawMode(true)
    stdin.on('keypress', press)
    stdout.on('resize', draw)
    for (const signal of SIGNALS) process.on(signal, stop)
    stdout.write(ENTER)
    try {
      while (!isOver) {
        draw()
        await Promise.race([ended, new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS).unref())])
        // People can leave even if the server does not answer.
        if (!isOver) await Promise.race([ended, this.refresh()])
      }
      return await ended
    } finally {
      stdout.write(LEAVE)
      stdout.off('resize', draw)
      stdin.off('keypress', press)
      stdin.setRawMode(false)
      stdin.pause()
      for (const signal of SIGNALS) process.off(signal, stop)
    }
  }

  private async refresh(): Promise<void> {
    try {
      this.all = await this.look()
      this.problem = ''
    } catch (error) {
      // The last answer stays on the screen.
      this.problem = `not up to date: ${(error as Error).message}`
    }
  }

  private press(text: string | undefined, key: KeyPress): void {
    if (key.ctrl && key.name === 'c') return this.end()
    if (this.isTyping) this.type(text, key)
    else if (key.name === 'q') return this.end()
    else this.command(text, key)
    this.draw()
  }

  private type(text = '', { name, ctrl, meta }: KeyPress): void {
    if (name === 'escape') this.search = ''
    if (name === 'return' || name === 'escape') this.isTyping = false
    else if (name === 'backspace') this.search = [...this.search].slice(0, -1).join('')
    else if (!ctrl && !meta && text !== '' && escapeControls(text) === text) this.search += text
    else this.go(name)
  }

  private command(text: string | undefined, { name }: KeyPress): void {
    if (text === '/') {
      this.isTyping = true
      this.opened = undefined
    } else if (name === 'escape' || name === 'left') {
      if (this.opened === undefined) this.search = ''
      this.opened = undefined
    } else if (name === 'return' || name === 'right') this.opened = this.views[this.place()]?.name
    else if (name === 'k') this.go('up')
    else if (name === 'j') this.go('down')
    else this.go(name)
  }

  private go(key: string | undefined): void {
    const page = Math.max(1, (process.stdout.rows || 24) - AROUND)
    const steps: Readonly<Record<string, number>> = {
      up: -1,
      down: 1,
      pageup: -page,
      pagedown: page,
      home: Number.NEGATIVE_INFINITY,
      end: Number.POSITIVE_INFINITY,
    }
    const by = key !== undefined && Object.hasOwn(steps, key) ? (steps[key] as number) : 0
    const to = Math.max(0, Math.min(this.place() + by, this.views.length - 1))
    if (by !== 0) this.chosen = this.views[to]?.name
  }

  private get views(): LockGroup[] {
    const wanted = this.search.toLowerCase()
    if (wanted === '') return this.all
    return this.all.filter(({ name, held, pending }) =>
      [name, ...[...held, ...pending].map(formatOwner)].some((text) => text.toLowerCase().includes(wanted)),
    )
  }

  private place(): number {
    return Math.max(
      0,
      this.views.findIndex(({ name }) => name === this.chosen),
    )
  }

  private draw(): void {
    const { rows, columns } = process.stdout
    // Some terminals do not know their size.
    const height = rows || 24
    // After a letter in the last column, some terminals go on in the next line.
    const width = (columns || 80) - 1
    const paint = createStyler(process.stdout)
    const { views } = this
    const held = views.reduce((sum, view) => sum + view.held.length, 0)
    const waiting = views.reduce((sum, view) => sum + countWaitingClaims(view.pending), 0)
    const found = this.search === '' ? '' : `, found by ${JSON.stringify(this.search)}`
    const title = `halocksmith  ${views.length} names, ${held} held, ${waiting} waiting${found}`
    const foot = this.isTyping
      ? truncate(`/${this.search}_`, width)
      : this.problem === ''
        ? paint('dim', truncate(this.opened === undefined ? '↑↓ choose  ⏎ look  / search  q quit' : 'esc back  q quit', width))
        : paint('red', truncate(escapeControls(this.problem), width))
    const body = this.body(width, height - 3)
    const blank = Array<string>(Math.max(0, height - 3 - body.length)).fill('')
    // Write over the old lines. To clear the screen first would make it flicker.
    const lines = [paint('bold', truncate(title, width)), '', ...body, ...blank, foot].slice(-height)
    process.stdout.write(`\u001b[H${lines.map((line) => `${line}\u001b[K`).join('\r\n')}\u001b[J`)
  }

  private body(columns: number, room: number): string[] {
    const size = { isTTY: true, columns }
    if (this.opened !== undefined) {
      const view = this.all.find(({ name }) => name === this.opened)
      return (view === undefined ? [`nobody holds ${escapeControls(this.opened)}, and nobody waits`] : formatLockDetails(view, size)).slice(
        0,
        room,
      )
    }
    const { views } = this
    if (views.length === 0) return [this.search === '' ? 'no locks' : 'nothing is found']
    const place = this.place()
    // Scroll so far that the chosen line is visible.
    const from = Math.max(0, place - room + 2)
    const [head = '', ...lines] = formatLockTable(views.slice(from, from + room - 1), size)
    const shown = lines.map((line, i) =>
      from + i === place ? `\u001b[7m${line}${' '.repeat(Math.max(0, columns - getDisplayWidth(line)))}\u001b[27m` : line,
    )
    return [head, ...shown]
  }
}
