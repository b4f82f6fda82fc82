import { beforeEach, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'

/** The output of commands with a URL in the wrong place. `unit/cli/fuzz-arguments.ci.test.ts` tries every position in usage errors. */

const MISPLACED = 'redis://app:sesame"=,sesame@localhost:1'
const backend = { url: '' }
beforeEach(() => {
  backend.url = `file:${createTempDir()}/locks`
})
const { call } = useCli(backend)
const createLocksmith = useLocksmiths()

const callWithUrl = (line: string) => call(...line.split(' ').map((word) => word.replace('URL', MISPLACED)))

test.each([
  '--url=URL ls',
  'completion URL',
  'ls URL/other',
  'ls --prefix URL',
  'show URL',
  'show --json URL/other',
  'release URL',
  'release --yes --holder URL URL',
  'reset --yes URL',
  'forget URL',
  'run --no-wait --verbose URL -- true',
  'run x -- URL',
  'hold --wait 0.1 --verbose URL',
  'dashboard --port 0 --allow-host URL',
  'doctor --json --prefix URL',
])('%s prints no password', async (line) => {
  await createLocksmith(backend).acquire(MISPLACED)
  const { out, err } = await callWithUrl(line)
  expect(out + err).not.toBe('')
  expect(out + err).not.toContain('sesame')
})

test('JSON has the exact name of a stored lock', async () => {
  await createLocksmith(backend).acquire(MISPLACED)
  expect(JSON.parse((await callWithUrl('ls --json URL')).out).held).toMatchObject([{ name: MISPLACED }])
})
