import { describe, expect, test } from 'vitest'
import { useLockDir } from '../support/file/temp-dir.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const SKIPPED = /The job is skipped until .*\d\d:\d\d:\d\d \(in 21h 3\dm\)\. To run it sooner: halocksmith forget --url \S+ report\n$/

const redis = useRedis()
const cli = useCli(redis)

test('forget names the server and the prefix, but no credentials', async () => {
  // A user without a password accepts any.
  const { out } = await cli.call('forget', '--url', `redis://default:secret@127.0.0.1:${redis.port}`, '--prefix', 'app:', 'report')
  expect(out).toBe(`report has no cached result in Redis 127.0.0.1:${redis.port}, prefix "app:"\n`)
})

describe.each([
  ['Redis', redis],
  ['PostgreSQL', usePostgres()],
  ['SQLite', { url: `file:${useLockDir()}` }],
])('on %s', (store, server) => {
  const { call } = useCli(server)
  const createLocksmith = useLocksmiths(server)
  const runJob = (...flags: string[]) => call('run', ...flags, '--every', '24h', 'report', '--', 'echo', 'ran')

  test('shows until when a job is skipped, but not its result, and forget lets it run', async () => {
    await createLocksmith().once('report', { everyMs: 86_400_000 }, () => 'secret')
    const results = await Promise.all([call('show', 'report'), call('show', '--json', 'report'), runJob('--verbose')])
    const [shown, json, skipped] = results
    expect(shown.out).toMatch(SKIPPED)
    expect(JSON.parse(json.out).skippedForMs).toBeGreaterThan(77_000_000)
    expect(skipped).toMatchObject({ code: 0, out: '', err: expect.stringMatching(SKIPPED) })
    expect(JSON.stringify(results)).not.toContain('secret')
    for (const outcome of ['cleared the cached result of report', 'report has no cached result'])
      expect(await call('forget', 'report')).toMatchObject({ code: 0, out: expect.stringMatching(`^${outcome} in ${store} \\S`) })
    expect(await runJob()).toMatchObject({ code: 0, out: 'ran\n', err: '' })
  })

  test('runs a job at its shortened interval, and skips it silently before that', async () => {
    const runEvery = (interval: string) => call('run', '--every', interval, 'sync', '--', 'echo', 'ran')
    expect(await runEvery('24h')).toMatchObject({ code: 0, out: 'ran\n', err: '' })
    expect(await runEvery('1h')).toMatchObject({ code: 0, out: '', err: '' })
    await until(async () => (await runEvery('1s')).out === 'ran\n')
  })

  test('reports that it skips a job once, if the last run had a longer interval and returned a value', async () => {
    await createLocksmith().once('import', { everyMs: 86_400_000 }, () => 'done')
    const runHourly = () => call('run', '--every', '1h', 'import', '--', 'echo', 'ran')
    expect(await runHourly()).toMatchObject({ code: 0, out: '', err: expect.stringContaining('it runs every 3600000 ms') })
    expect(JSON.parse((await call('show', '--json', 'import')).out).skippedForMs).toBeLessThan(3_600_000)
    expect(await runHourly()).toMatchObject({ code: 0, out: '', err: '' })
  })

  test('skips a job whose last run has succeeded, but could not share its result', async () => {
    await createLocksmith({ onWarning() {} }).once('ping', { everyMs: 86_400_000 }, () => new Response())
    expect(await call('run', '--every', '24h', 'ping', '--', 'echo', 'ran')).toMatchObject({ code: 0, out: '', err: '' })
  })
})
