import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { hasTerminal, Terminal } from '../../scripts/terminal.mjs'
import { escapeControls } from '../../src/util/quote.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { CLI_MAIN } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { eventually } from '../support/util/until.js'
import { PATIENT_COMPLETION } from './patient-completion.js'

/** Tab completion in real shells, started without this machine's configuration. */

const redis = useRedis()
const createTestLocksmith = useLocksmiths(redis)
const terminals: Terminal[] = []

beforeEach(({ skip }) => hasTerminal() || skip('tmux is not installed'))
afterEach(() => {
  for (const terminal of terminals.splice(0)) terminal.close()
})

const SHELLS = {
  bash: ['bash --norc', 'eval "$(halocksmith completion bash)"'],
  zsh: ['zsh -f', 'eval "$(halocksmith completion zsh)"'],
  fish: ['fish --no-config', 'halocksmith completion fish | source'],
} as const
type Shell = keyof typeof SHELLS

/** Starts a shell with the completions loaded, in a directory that contains an executable and a file named `showy`. */
async function startShell(shell: Shell, skip: (reason: string) => void, env = {}): Promise<Terminal> {
  if (spawnSync(shell, ['--version']).error !== undefined) skip(`${shell} is not installed`)
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-shell-'))
  // The shell may still be writing its history file there.
  onTestFinished(() => eventually(async () => rmSync(dir, { recursive: true, force: true }), { description: 'the directory is removed' }))
  writeFileSync(join(dir, 'halocksmith'), `#!/bin/sh\nexec "${process.execPath}" "${CLI_MAIN}" "$@"\n`, { mode: 0o755 })
  writeFileSync(join(dir, 'a-command-of-this-test'), '#!/bin/sh\necho "it $1"\n', { mode: 0o755 })
  writeFileSync(join(dir, 'showy'), '')
  const terminal = new Terminal({ HALOCKSMITH_URL: redis.url, ...env }, 120)
  terminals.push(terminal)
  const [start, load] = SHELLS[shell]
  // The `halocksmith` shell function exists only in the outer shell.
  terminal.type(`cd "${dir}"; PATH="${dir}:$PATH" HOME="${dir}" ${start}`, 'Enter')
  terminal.type(`${load}; clear; echo load""ed`, 'Enter')
  await terminal.shows(/^loaded/m)
  return terminal
}

describe.each(Object.keys(SHELLS) as Shell[])('%s', (shell) => {
  test('completes subcommands, options and the command to run', async ({ skip }) => {
    const screen = await startShell(shell, skip)
    screen.type('halocksmith ru', 'Tab')
    await screen.shows(/halocksmith run/)
    screen.type('--no-w', 'Tab')
    await screen.shows(/halocksmith run --no-wait/)
    screen.type('x -- a-command-of', 'Tab')
    await screen.shows(/--no-wait x -- a-command-of-this-test/)
    screen.type('works', 'Enter')
    await screen.shows(/^it works/m)
  })

  test('does not offer files as subcommands', async ({ skip }) => {
    const screen = await startShell(shell, skip)
    screen.type('halocksmith sho', 'Tab', '--js', 'Tab')
    await screen.shows(/halocksmith show --json/)
  })

  test('completes lock names with special characters', async ({ skip }) => {
    const specialName = 'it\'s $(echo no) `echo no` "$HOME" \\ *'
    const names = {
      a: 'a b',
      'orders:1': 'orders:17',
      it: specialName,
      "'it": specialName,
      '"it': specialName,
      tw: 'two\nlines',
      名: '名前 1',
      '-- --d': '--dash',
    }
    const locksmith = createTestLocksmith()
    await Promise.all([...new Set(Object.values(names))].map((name) => locksmith.acquire(name)))
    const screen = await startShell(shell, skip, PATIENT_COMPLETION)
    for (const [typed, name] of Object.entries(names)) {
      screen.type('clear', 'Enter')
      await screen.shows(/^[^\n]+$/)
      screen.type(`halocksmith show ${typed}`, 'Tab', 'Enter')
      expect(await screen.shows(/ PROCESS |has no holders/)).toContain(`\n${escapeControls(name)}\n`)
    }
  })

  test('prints nothing and does not block the prompt when the server does not respond', async ({ skip }) => {
    const screen = await startShell(shell, skip)
    await redis.server.pause()
    try {
      screen.type('halocksmith show x', 'Tab', ' typed')
      expect(await screen.shows(/show x +typed/)).not.toContain('halocksmith:')
    } finally {
      redis.server.resume()
    }
  })
})

test('does not pass the typed words as arguments, which other users could see', () => {
  for (const shell of Object.keys(SHELLS)) {
    const { stdout } = spawnSync(process.execPath, [CLI_MAIN, 'completion', shell], { encoding: 'utf8' })
    expect(stdout).toMatch(new RegExp(`printf '%s\\\\0' .*\\| halocksmith __names ${shell} 2>/dev/null`))
  }
})
