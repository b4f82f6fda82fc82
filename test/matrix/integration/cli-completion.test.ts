import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { hasTerminal, Terminal } from '../../../scripts/terminal.mjs'
import { plain } from '../../../src/cli/table.js'
import type { HeldLock } from '../../../src/index.js'
import { useLocksmiths } from '../../support/locksmiths.js'
import { MAIN } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'
import { eventually } from '../../support/util/until.js'

/** What the Tab key does, in real shells without the settings of this machine. */

const redis = useRedis()
const make = useLocksmiths(redis)
const open: Terminal[] = []
/** Nobody renews a lock that nobody has. */
const held: HeldLock[] = []

beforeEach(({ skip }) => hasTerminal() || skip('there is no tmux'))
afterEach(() => {
  for (const terminal of open.splice(0)) terminal.close()
  held.splice(0)
})

const SHELLS = {
  bash: ['bash --norc', 'eval "$(halocksmith completion bash)"'],
  zsh: ['zsh -f', 'eval "$(halocksmith completion zsh)"'],
  fish: ['fish --no-config', 'halocksmith completion fish | source'],
} as const
type Shell = keyof typeof SHELLS

/** A shell that has the completions, in a folder with a file `showy` and a program. */
async function begin(shell: Shell, skip: (reason: string) => void, url = redis.url): Promise<Terminal> {
  if (spawnSync(shell, ['--version']).error !== undefined) skip(`there is no ${shell}`)
  const folder = mkdtempSync(join(tmpdir(), 'halocksmith-shell-'))
  // The shell may be writing its history there yet.
  onTestFinished(() => eventually(async () => rmSync(folder, { recursive: true, force: true }), { what: 'the folder is gone' }))
  writeFileSync(join(folder, 'halocksmith'), `#!/bin/sh\nexec "${process.execPath}" "${MAIN}" "$@"\n`, { mode: 0o755 })
  writeFileSync(join(folder, 'a-command-of-this-test'), '#!/bin/sh\necho "it $1"\n', { mode: 0o755 })
  writeFileSync(join(folder, 'showy'), '')
  const terminal = new Terminal({ HALOCKSMITH_URL: url }, 120)
  open.push(terminal)
  const [start, load] = SHELLS[shell]
  // The function of that name is of the first shell alone.
  terminal.type(`cd "${folder}"; PATH="${folder}:$PATH" HOME="${folder}" ${start}`, 'Enter')
  terminal.type(`${load}; clear; echo load""ed`, 'Enter')
  await terminal.shows(/^loaded/m)
  return terminal
}

describe.each(Object.keys(SHELLS) as Shell[])('%s', (shell) => {
  test('completes commands and options, and what is to be run', async ({ skip }) => {
    const screen = await begin(shell, skip)
    screen.type('halocksmith ru', 'Tab')
    await screen.shows(/halocksmith run/)
    screen.type('--no-w', 'Tab')
    await screen.shows(/halocksmith run --no-wait/)
    screen.type('x -- a-command-of', 'Tab')
    await screen.shows(/--no-wait x -- a-command-of-this-test/)
    screen.type('works', 'Enter')
    await screen.shows(/^it works/m)
  })

  test('offers no files among the commands', async ({ skip }) => {
    const screen = await begin(shell, skip)
    screen.type('halocksmith sho', 'Tab', '--js', 'Tab')
    await screen.shows(/halocksmith show --json/)
  })

  test('completes names of locks, whatever is in them', async ({ skip }) => {
    const odd = 'it\'s $(echo no) `echo no` "$HOME" \\ *'
    const names = { a: 'a b', 'orders:1': 'orders:17', it: odd, "'it": odd, '"it': odd, tw: 'two\nlines', 名: '名前 1', '-- --d': '--dash' }
    const locksmith = make()
    held.push(...(await Promise.all([...new Set(Object.values(names))].map((name) => locksmith.acquire(name)))))
    const screen = await begin(shell, skip)
    for (const [typed, name] of Object.entries(names)) {
      screen.type('clear', 'Enter')
      await screen.shows(/^[^\n]+$/)
      screen.type(`halocksmith show ${typed}`, 'Tab', 'Enter')
      expect(await screen.shows(/ WHO |nobody/)).toContain(`\n${plain(name)}\n`)
    }
  })

  test('says nothing, and lets people go on, while the server does not answer', async ({ skip }) => {
    const screen = await begin(shell, skip)
    await redis.server.pause()
    try {
      screen.type('halocksmith show x', 'Tab', ' typed')
      expect(await screen.shows(/show x +typed/)).not.toContain('halocksmith:')
    } finally {
      redis.server.resume()
    }
  })
})

test('what has been typed is no argument, which others could see', () => {
  for (const shell of Object.keys(SHELLS)) {
    const { stdout } = spawnSync(process.execPath, [MAIN, 'completion', shell], { encoding: 'utf8' })
    expect(stdout).toMatch(new RegExp(`printf '%s\\\\0' .*\\| halocksmith __names ${shell} 2>/dev/null`))
  }
})
