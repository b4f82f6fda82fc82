/** Runs Node.js for Windows under Wine, in a temporary prefix. Needs Debian's packages `wine` and `wine64`, and `micromamba`. */

import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, inject } from 'vitest'
import { until } from '../support/util/until.js'
import { run } from './run.js'

/** Node.js 24 does not start under Wine 8. */
const NODE_FOR_WINDOWS = 'nodejs=22.22.2'
/** The server stays up between programs for this long, and then exits by itself, even if the tests were killed. */
const SERVER_IDLE_SECONDS = 60
const WAIT_MS = 60_000
/**
 * Disables address space randomization, unless a container forbids that. Debian's Wine has no preloader, so a randomly placed heap can
 * cover an address that Wine needs. About one in 4,000 programs then exits at startup.
 */
const FIXED_ADDRESSES = spawnSync('setarch', ['-R', 'true']).status === 0 ? ['setarch', '-R'] : []

export const CLI = 'C:\\app\\node_modules\\halocksmith\\dist\\cli\\main.js'

export interface WineResult {
  readonly code: number | null
  /** Both stdout and stderr, with Unix line endings. */
  readonly output: string
}

export interface WineProcess {
  readonly exited: Promise<WineResult>
  /** Resolves to the first capture group once the output matches. */
  waitForOutput(pattern: RegExp): Promise<string>
}

/** A new working directory in `C:\app`, which has the packed package and the programs in `windows/`. */
export interface WineDirectory {
  readonly windowsPath: string
  write(file: string, text?: string): void
  start(program: string, ...args: string[]): WineProcess
}

/** Creates the prefix before the tests of a file. Afterwards, stops all its processes and deletes it. */
export function useWine(): () => WineDirectory {
  const home = mkdtempSync(join(tmpdir(), 'halocksmith-wine-'))
  const prefix = join(home, 'prefix')
  const app = join(prefix, 'drive_c/app')
  const env = {
    PATH: process.env.PATH,
    HOME: home,
    TMPDIR: home,
    LANG: 'C.UTF-8',
    WINEPREFIX: prefix,
    WINEPATH: 'C:\\nodejs;C:\\app\\bin',
    WINEDEBUG: '-all',
    // Otherwise Wine offers to download Mono and Gecko, and creates desktop menus.
    WINEDLLOVERRIDES: 'mscoree=;mshtml=;winemenubuilder.exe=',
    HALOCKSMITH_URL: 'file:.locks',
  }
  let logCount = 0
  const start = (cwd: string, ...command: string[]) =>
    startLogged([...FIXED_ADDRESSES, ...command], cwd, env, join(home, `${++logCount}.log`))
  const setUp = async (...command: string[]) => {
    const { code, output } = await start(home, ...command).exited
    if (code !== 0) throw new Error(`${command.join(' ')} exited with code ${code}: ${output}`)
  }

  beforeAll(async () => {
    mkdirSync(prefix)
    await setUp('wineserver', `-p${SERVER_IDLE_SECONDS}`)
    await setUp('wineboot', '--init')
    await setUp('wine', 'winecfg', '-v', 'win10')
    // Drive Z: would show /dev and /proc, which Windows does not have.
    rmSync(join(prefix, 'dosdevices/z:'))
    const source = ['--platform', 'win-64', '--override-channels', '--channel', 'conda-forge']
    await run(home, 'micromamba', 'create', '--quiet', '--yes', '--prefix', join(prefix, 'drive_c/nodejs'), ...source, NODE_FOR_WINDOWS)
    await run(home, 'cp', '-R', fileURLToPath(new URL('windows', import.meta.url)), app)
    await run(home, 'cp', '-R', join(inject('app'), 'node_modules'), app)
    mkdirSync(join(app, 'bin'))
    writeFileSync(join(app, 'bin/halocksmith.cmd'), `@node ${CLI} %*\r\n`)
  })

  afterAll(async () => {
    try {
      for (const flag of ['--kill', '--wait']) await start(home, 'wineserver', flag).exited
    } finally {
      rmSync(home, { recursive: true, force: true })
    }
  })

  return () => {
    // Users' paths often contain a space.
    const dir = mkdtempSync(join(app, 'my project '))
    return {
      windowsPath: `C:\\app\\${dir.slice(app.length + 1)}`,
      write: (file, text = '') => writeFileSync(join(dir, file), text),
      start: (...command) => start(dir, 'wine', ...command),
    }
  }
}

/** The output goes to a file, because Node.js under Wine cannot write to a Linux pipe. */
function startLogged([program = '', ...args]: readonly string[], cwd: string, env: NodeJS.ProcessEnv, log: string): WineProcess {
  const fd = openSync(log, 'a')
  const child = spawn(program, args, { cwd, env, stdio: ['ignore', fd, fd] })
  closeSync(fd)
  const read = () => readFileSync(log, 'utf8').replaceAll('\r\n', '\n')
  return {
    exited: once(child, 'exit').then(([code]) => ({ code, output: read() })),
    waitForOutput: (pattern) =>
      until(() => pattern.exec(read())?.[1], { timeoutMs: WAIT_MS, intervalMs: 50 }).catch((cause) => {
        throw new Error(`the output does not match ${pattern}: ${read()}`, { cause })
      }),
  }
}
