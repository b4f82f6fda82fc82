// @ts-check
/** Drives an interactive shell in a real terminal, using a detached tmux session. */

import { execFileSync } from 'node:child_process'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'

const MAIN = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url))
/** Defines a shell function `halocksmith` that runs the built CLI. */
export const HALOCKSMITH = `halocksmith() { "${process.execPath}" "${MAIN}" "$@"; }`

const POLL_MS = 50
/** On a busy machine, starting a program can take seconds. */
const TIMEOUT_MS = 30_000

/** Whether this machine has tmux. */
export const hasTerminal = () => {
  try {
    return execFileSync('tmux', ['-V'], { encoding: 'utf8' }).startsWith('tmux')
  } catch {
    return false
  }
}

export class Terminal {
  #socket = `halocksmith-${process.pid}-${Math.random().toString(36).slice(2)}`

  /**
   * @param {NodeJS.ProcessEnv} env
   * @param {number} [columns]
   * @param {number} [rows]
   */
  constructor(env, columns = 80, rows = 24) {
    const size = ['-x', String(columns), '-y', String(rows)]
    const args = ['-L', this.#socket, '-f', '/dev/null', 'new-session', '-d', ...size, 'exec bash --noprofile --norc -i']
    execFileSync('tmux', args, { env: { ...process.env, ...env } })
    this.type(`${HALOCKSMITH}; PS1='$ '; clear`, 'Enter')
  }

  /** @param {string[]} keys tmux key names (`Enter`, `C-c`) or literal text */
  type(...keys) {
    for (const key of keys) this.#tmux('send-keys', '--', key)
  }

  /** The visible screen contents. */
  get text() {
    return this.#tmux('capture-pane', '-p', '-J').replace(/ +$/gm, '').trimEnd()
  }

  /**
   * Resolves with the screen contents once they match the pattern.
   *
   * @param {RegExp} pattern
   */
  async shows(pattern) {
    for (const startedMs = performance.now(); performance.now() - startedMs < TIMEOUT_MS; await delay(POLL_MS)) {
      const { text } = this
      if (pattern.test(text)) return text
    }
    throw new Error(`timed out waiting for the terminal to show ${pattern}. Screen:\n${this.text}`)
  }

  close() {
    this.#tmux('kill-server')
  }

  /** @param {string[]} args */
  #tmux(...args) {
    return execFileSync('tmux', ['-L', this.#socket, ...args], { encoding: 'utf8' })
  }
}
