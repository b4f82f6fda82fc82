import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideBlock, replaceInExample } from '../support/guides.js'
import { type CliResult, PATIENT_REPLIES, useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'

/** Runs every command in docs/cli.md verbatim, and provokes every documented exit code. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const page = readFileSync(new URL('../../docs/cli.md', import.meta.url), 'utf8')

const dir = mkdtempSync(join(tmpdir(), 'halocksmith-cli-doc-'))
afterAll(() => rmSync(dir, { recursive: true, force: true }))

/** Stubs for the user scripts that the page mentions. Each prints that it ran. */
for (const [script] of page.matchAll(/\.\/[\w-]+\.sh/g)) {
  writeFileSync(join(dir, script), '#!/bin/sh\necho "$0 ran"\n')
  chmodSync(join(dir, script), 0o755)
}

const blocks = Array.from(page.matchAll(/^```(\S+).*\n([\s\S]*?)^```/gm), ([, kind = '', text = '']) => ({ kind, text }))

/** Extracts the shell commands from a code block. */
function extractCommands({ kind, text }: (typeof blocks)[number]): string {
  const lines = text.split('\n')
  if (kind === 'console') return lines.flatMap((line) => (line.startsWith('$ ') ? [line.slice(2)] : [])).join('\n')
  if (kind === 'crontab') return lines.map((line) => line.replace(/^(\S+ ){5}/, '')).join('\n')
  // Installing the package is tested in test/package/.
  return lines.filter((line) => !line.startsWith('npm install')).join('\n')
}

test('every code block contains commands', () => {
  expect(new Set(blocks.map(({ kind }) => kind))).toEqual(new Set(['sh', 'console', 'crontab']))
})

async function run(commands: string): Promise<void> {
  writeFileSync(join(dir, 'url.txt'), `${redis.url}\n`)
  const localCommands = commands.replace(/redis:\/\/\S+/, redis.url).replace(FILE_URL, `file:${dir}/locks`)
  const { code, err, out } = await shell(`cd '${dir}'\n${localCommands}`).exited
  expect({ code, err }).toEqual({ code: 0, err: '' })
  for (const [script] of commands.matchAll(/\.\/[\w-]+\.sh/g)) expect(out).toContain(`${script} ran`)
}

const FILE_URL = 'file:/var/lock/app'
const snippets = blocks.map(extractCommands)
test.each(snippets.filter((commands) => !commands.includes(FILE_URL)))('%s', run)

describe('with the SQLite store', () => {
  test.each(snippets.filter((commands) => commands.includes(FILE_URL)))('%s', run)
})

describe('the crontab', () => {
  const crontab = getGuideBlock('cli', 'Cron job on several hosts', 'crontab')

  /** Starts the line as cron does on one host, with `script` as the job. */
  function startTick(script: string, replacements: Record<string, string> = {}) {
    const home = createTempDir()
    writeFileSync(join(home, 'report.sh'), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
    const text = replaceInExample(crontab, replacements, 'the crontab').replace(/redis:\/\/\S+/, redis.url)
    return shell(`cd '${home}'\n${extractCommands({ kind: 'crontab', text })}`, PATIENT_REPLIES)
  }

  test('names a store that hosts can share, and waits for longer than a run but not until the next tick', () => {
    expect(crontab).not.toMatch(/localhost|127\.0\.0\.1|file:/)
    const [, every, wait, timeout] = /--every (\d+)h --wait (\d+)h .* timeout .* (\d+)h /.exec(crontab) ?? []
    expect(Number(wait)).toBeGreaterThan(Number(timeout))
    expect(Number(wait)).toBeLessThan(Number(every))
  })

  test('kills a run that hangs and ignores SIGTERM, reports it, and lets another host run the job', async () => {
    const hung = startTick("(trap '' TERM; echo started; sleep 100); echo finished", { ' 1h ': ' 5s ' })
    await hung.waitForOutput(/started/)
    expect(await startTick('echo ran').exited).toMatchObject({ code: 0, out: 'ran\n', err: '' })
    // The output ends only when the script's child has exited too.
    expect(await hung.exited).toMatchObject({ out: 'started\n', err: expect.stringMatching(/^timeout: .*report\.sh/) })
  })

  test('runs the job manually after a successful tick, and again at the next tick', async () => {
    expect(await startTick('echo ran').exited).toMatchObject({ code: 0, out: 'ran\n' })
    await run(getGuideBlock('cli', 'Cron job on several hosts', 'sh'))
    expect(await startTick('echo ran').exited).toMatchObject({ code: 0, out: 'ran\n' })
  })

  test('ends a tick behind a stuck run with a message that names the job', async () => {
    await start(['run', 'nightly', '-c', 'echo started; exec sleep 100']).waitForOutput(/started/)
    const tick = startTick('echo ran', { '--wait 2h': '--wait 2s' })
    expect(await tick.exited).toMatchObject({ code: 1, out: '', err: expect.stringContaining('"nightly"') })
  })
})

test('run, unlike hold, keeps the lock for the command of a killed script whose stdin is /dev/null', async () => {
  const home = createTempDir()
  writeFileSync(join(home, 'deploy.sh'), `#!/bin/sh\nsh -c 'echo "ready $PPID $$"; exec sleep 100'\necho finished\n`, { mode: 0o755 })
  const running = shell(`cd '${home}'\nexec < /dev/null\n${getGuideBlock('cli', '`halocksmith hold`', 'sh', 1)}`)
  const [scriptPid, commandPid] = (await running.waitForOutput(/ready (\d+ \d+)/)).split(' ').map(Number) as [number, number]
  process.kill(scriptPid, 'SIGKILL')
  expect(await start(['run', '--wait', '1s', 'deploy', '--', 'true'], PATIENT_REPLIES).exited).toMatchObject({ code: 1 })
  process.kill(commandPid, 'SIGKILL')
  expect(await call('run', 'deploy', '--', 'true')).toMatchObject({ code: 0 })
})

describe('exit codes', () => {
  const rows = page.slice(page.indexOf('## Exit codes')).matchAll(/^\| (\d+) \|/gm)
  const documented = Array.from(rows, ([, code]) => Number(code))

  async function startHolder(...args: string[]): Promise<() => Promise<CliResult>> {
    const holder = start(['run', ...args, 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await holder.waitForOutput(/ready/)
    return () => holder.exited
  }

  const CASES: Record<number, () => Promise<CliResult>> = {
    0: async () => {
      await startHolder('--once')
      return call('run', '--once', 'x', '--', 'false')
    },
    1: async () => {
      await startHolder()
      return call('run', '--no-wait', 'x', '--', 'true')
    },
    2: () => call('doctor', '--url', 'redis://127.0.0.1:1'),
    64: () => call('run', '--forever', 'x', '--', 'true'),
    69: () => call('run', '--no-wait', '--url', 'redis://127.0.0.1:1', 'x', '--', 'true'),
    74: () => shell('halocksmith ls > /dev/full').exited,
    75: async () => {
      const ended = await startHolder()
      await call('release', '--yes', 'x')
      return ended()
    },
    126: () => call('run', 'x', '--', dir),
    127: () => call('run', 'x', '--', './nothing'),
  }

  test('the page documents exactly the tested codes', () => {
    expect(documented).toEqual(Object.keys(CASES).map(Number))
  })

  test.each(Object.entries(CASES))('%s', async (code, run) => {
    expect((await run()).code).toBe(Number(code))
  })
})
