import { describe, expect, onTestFinished, test } from 'vitest'
import { send } from '../support/dashboard/http.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { useCli } from '../support/processes/cli.js'
import { useRedis } from '../support/servers/redis.js'
import { errorReplyCommand, startRewritingProxy } from '../support/servers/rewriting-proxy.js'
import { findShard, IMITATION, PROXY_KINDS, useShardingProxy, useShards } from '../support/servers/shards.js'

/** The command line behind proxies that spread the locks over several Redis servers. */

interface Finding {
  level: string
  what: string
  remedy?: string
  unchecked?: true
}

const EXIT_UNAVAILABLE = 69
const LISTING_ERROR = /unknown command 'SCAN'.*query\(\) without a name requires this command/

const shards = useShards({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })

async function runDoctor(cli: ReturnType<typeof useCli>, ...args: string[]) {
  const { code, out, err } = await cli.call('doctor', '--json', ...args)
  expect(err).toBe('')
  const findings: Finding[] = JSON.parse(out)
  return { code, findings, proxyNotes: findings.filter(({ what, unchecked }) => !unchecked && what.includes('proxy')) }
}

describe.each(PROXY_KINDS)('behind $name', (kind) => {
  const proxy = useShardingProxy(kind, shards)
  const cli = useCli(proxy)
  const makeLocksmith = useLocksmiths(proxy)

  test('doctor notes the proxy and what does not work there, and advises no permission', async () => {
    const { code, findings, proxyNotes } = await runDoctor(cli)
    const expectedNotes = [
      `^127.0.0.1:${proxy.port} is a proxy`,
      'not batched',
      'no grace period',
      'no notifications',
      'listings fail',
      'minReplicas fail',
    ]
    expect(proxyNotes).toMatchObject(expectedNotes.map((text) => ({ level: 'note', what: expect.stringMatching(text) })))
    expect(findings).toContainEqual({ level: 'note', what: 'acquired and released a test lock' })
    expect(JSON.stringify(findings)).not.toMatch(/single server|grant|\+\w/i)
    expect(code).toBe(0)

    const remedies = new Set(findings.filter(({ unchecked }) => unchecked).map(({ remedy }) => remedy))
    expect([...remedies]).toEqual(['Run doctor with the URL of each server behind the proxy.'])
  })

  test('ls, top and the dashboard say why they cannot list the locks', async () => {
    await makeLocksmith().acquire('report')
    for (const command of ['ls', 'top']) {
      expect(await cli.call(command)).toMatchObject({ code: EXIT_UNAVAILABLE, out: '', err: expect.stringMatching(LISTING_ERROR) })
    }

    const url = await cli.start(['dashboard', '--port', '0']).waitForOutput(/http:\S+\//)
    expect(await send(`${url}locks.json`)).toMatchObject({ status: 503, body: { error: expect.stringMatching(LISTING_ERROR) } })
  })

  test('show and release work with a name', async () => {
    const locksmith = makeLocksmith()
    const { fencingToken } = await locksmith.acquire('report')
    expect(await cli.call('show', 'report')).toMatchObject({ code: 0, out: expect.stringContaining(String(fencingToken)) })

    expect(await cli.call('release', '--yes', 'report')).toMatchObject({ code: 0 })
    expect((await locksmith.query({ name: 'report' })).held).toEqual([])
  })
})

describe('on a server', () => {
  const redis = useRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] })
  const cli = useCli(redis)
  const proxy = useShardingProxy(IMITATION, shards)
  const makeLocksmith = useLocksmiths(proxy)

  test('behind a proxy, doctor skips no check, and ls lists its share of the locks', async () => {
    await makeLocksmith().acquire('report')
    const { url } = await findShard(shards, 'report')
    const { code, findings, proxyNotes } = await runDoctor(cli, '--url', url)
    expect({ code, proxyNotes, skipped: findings.filter(({ unchecked }) => unchecked) }).toEqual({ code: 0, proxyNotes: [], skipped: [] })
    expect((await cli.call('ls', '--url', url)).out).toContain('report')
  })

  test('doctor does not mistake missing permissions for a proxy', async () => {
    await redis.command('ACL', 'SETUSER', 'limited', 'on', '>secret', '~*', '&*', '+@all', '-eval', '-info')
    onTestFinished(async () => void (await redis.command('ACL', 'DELUSER', 'limited')))
    const { findings, proxyNotes } = await runDoctor(cli, '--url', redis.url.replace('//', '//limited:secret@'))
    expect(proxyNotes).toEqual([])
    expect(findings).toContainEqual(expect.objectContaining({ remedy: 'Grant the user +info.' }))
  })

  test('doctor does not mistake a disabled EVAL for a proxy', async () => {
    const port = await startRewritingProxy(redis, (args) => (args[0] === 'EVAL' ? errorReplyCommand("ERR unknown command 'EVAL'") : args))
    expect((await runDoctor(cli, '--url', `redis://127.0.0.1:${port}`)).proxyNotes).toEqual([])
  })
})
