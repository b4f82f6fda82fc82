import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, describe, expect, test } from 'vitest'
import { type CliEnd, useCli } from '../../support/processes/cli.js'
import { useRedis } from '../../support/servers/redis.js'

/** docs/cli.md: each of its commands is run as it stands, and each exit code is seen. */

const redis = useRedis()
const { start, call, shell } = useCli(redis)
const page = readFileSync(new URL('../../../docs/cli.md', import.meta.url), 'utf8')

const folder = mkdtempSync(join(tmpdir(), 'halocksmith-cli-doc-'))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

/** The reader's own scripts say that they ran. */
for (const [script] of page.matchAll(/\.\/[\w-]+\.sh/g)) {
  writeFileSync(join(folder, script), '#!/bin/sh\necho "$0 ran"\n')
  chmodSync(join(folder, script), 0o755)
}

const blocks = Array.from(page.matchAll(/^```(\S+).*\n([\s\S]*?)^```/gm), ([, kind = '', text = '']) => ({ kind, text }))

/** What a shell is to run of a block. */
function commandsOf({ kind, text }: (typeof blocks)[number]): string {
  const lines = text.split('\n')
  if (kind === 'console') return lines.flatMap((line) => (line.startsWith('$ ') ? [line.slice(2)] : [])).join('\n')
  if (kind === 'crontab') return lines.map((line) => line.replace(/^(\S+ ){5}/, '')).join('\n')
  // The package itself is installed in test/package/.
  return lines.filter((line) => !line.startsWith('npm install')).join('\n')
}

test('all blocks are commands', () => {
  expect(new Set(blocks.map(({ kind }) => kind))).toEqual(new Set(['sh', 'console', 'crontab']))
})

async function run(commands: string): Promise<void> {
  writeFileSync(join(folder, 'url.txt'), `${redis.url}\n`)
  const here = commands.replace('redis://localhost:6379', redis.url).replace(FOLDER, `file:${folder}/locks`)
  const { code, err, out } = await shell(`cd '${folder}'\n${here}`).ended
  expect({ code, err }).toEqual({ code: 0, err: '' })
  for (const [script] of commands.matchAll(/\.\/[\w-]+\.sh/g)) expect(out).toContain(`${script} ran`)
}

const FOLDER = 'file:/var/lock/app'
const all = blocks.map(commandsOf)
test.each(all.filter((commands) => !commands.includes(FOLDER)))('%s', run)

describe('in a folder', () => {
  test.each(all.filter((commands) => commands.includes(FOLDER)))('%s', run)
})

describe('exit codes', () => {
  const rows = page.slice(page.indexOf('## Exit codes')).matchAll(/^\| (\d+) \|/gm)
  const told = Array.from(rows, ([, code]) => Number(code))

  async function held(...args: string[]): Promise<() => Promise<CliEnd>> {
    const holder = start(['run', ...args, 'x', '--', 'sh', '-c', 'echo ready; exec sleep 30'])
    await holder.prints(/ready/)
    return () => holder.ended
  }

  const CASES: Record<number, () => Promise<CliEnd>> = {
    0: async () => {
      await held('--once')
      return call('run', '--once', 'x', '--', 'false')
    },
    1: async () => {
      await held()
      return call('run', '--no-wait', 'x', '--', 'true')
    },
    2: () => call('doctor', '--url', 'redis://127.0.0.1:1'),
    64: () => call('run', '--forever', 'x', '--', 'true'),
    69: () => call('run', '--no-wait', '--url', 'redis://127.0.0.1:1', 'x', '--', 'true'),
    74: () => shell('halocksmith ls > /dev/full').ended,
    75: async () => {
      const ended = await held()
      await call('release', '--yes', 'x')
      return ended()
    },
    126: () => call('run', 'x', '--', folder),
    127: () => call('run', 'x', '--', './nothing'),
  }

  test('the page has all of them', () => {
    expect(told).toEqual(Object.keys(CASES).map(Number))
  })

  test.each(Object.entries(CASES))('%s', async (code, run) => {
    expect((await run()).code).toBe(Number(code))
  })
})
