// @ts-check
/** Terminal output: permanent lines, followed on a TTY by a status area that is redrawn in place. */
import { styleText } from 'node:util'

const WIDTH = 80
/** The interval between progress lines when the output cannot be redrawn. */
const PLAIN_INTERVAL_MS = 1_000

export class Screen {
  #stream
  #canRedraw
  #hasColors
  /** @type {string[]} the lines of the status area that are currently displayed */
  #status = []
  #isEnded = false

  /**
   * @param {NodeJS.WriteStream} stream
   * @param {NodeJS.ProcessEnv} env
   */
  constructor(stream, env) {
    this.#stream = stream
    // Redrawing counts lines, which fails if the terminal wraps them.
    this.#canRedraw = stream.isTTY === true && env.TERM !== 'dumb' && (stream.columns || WIDTH) >= WIDTH
    this.#hasColors = this.#canRedraw && stream.hasColors()
  }

  /** The interval between status updates. */
  get refreshIntervalMs() {
    return this.#canRedraw ? 80 : PLAIN_INTERVAL_MS
  }

  /**
   * Prints permanent text. Long lines are wrapped and keep their indentation.
   *
   * @param {string} text
   * @param {Color} [color]
   */
  print(text = '', color) {
    const lines = text.split('\n').flatMap(wrap)
    this.#write(
      lines.map((line) => this.colorize(line, color)),
      this.#status,
    )
  }

  /**
   * Replaces the status area with `lines`. Prints `summary` instead if the output cannot be redrawn.
   *
   * @param {string[]} lines
   * @param {string} summary
   */
  updateStatus(lines, summary) {
    if (this.#canRedraw) this.#write([], lines)
    else this.print(summary)
  }

  /**
   * Replaces the status area with permanent lines.
   *
   * @param {string[]} [lines] default: the current status
   */
  persistStatus(lines = this.#status) {
    this.#write(lines, [])
  }

  /** Discards all further output. */
  end() {
    this.#isEnded = true
  }

  /** @typedef {'green' | 'red' | 'yellow' | 'dim' | 'bold'} Color */

  /**
   * @param {string} text
   * @param {Color} [color]
   */
  colorize(text, color) {
    return this.#hasColors && color !== undefined && text !== '' ? styleText(color, text) : text
  }

  /**
   * @param {string[]} lines
   * @param {string[]} status
   */
  #write(lines, status) {
    if (this.#isEnded) return
    // Moves the cursor to the top of the old status area and erases downward. A single write avoids flicker.
    const erase = this.#status.length > 0 ? `\x1b[${this.#status.length}F\x1b[J` : ''
    this.#stream.write(erase + [...lines, ...status].map((line) => `${line}\n`).join(''))
    this.#status = status
  }
}

/**
 * @param {string} text
 * @returns {string[]}
 */
function wrap(text) {
  const indent = /^ */.exec(text)?.[0] ?? ''
  const lines = []
  let line = ''
  for (const word of text.slice(indent.length).split(' ')) {
    if (line !== '' && indent.length + line.length + 1 + word.length > WIDTH) {
      lines.push(indent + line)
      line = word
    } else {
      line = line === '' ? word : `${line} ${word}`
    }
  }
  return [...lines, indent + line]
}
