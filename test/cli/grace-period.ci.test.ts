/** The commands say why locks wait after a restart or a failover, and `doctor` says how to avoid that. */

import { describe, expect, onTestFinished, type TestContext, test } from 'vitest'
import { hasTerminal, Terminal } from '../../scripts/terminal.mjs'
import type { LocksmithOptions } from '../../src/index.js'
import { beginGracePeriod, LONG_GRACE_MS } from '../support/faults/grace-period.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { PATIENT_REPLIES, useCli } from '../support/processes/cli.js'
import { ACL_RULES } from '../support/servers/acl-rules.js'
import { useCluster } from '../support/servers/cluster.js'
import { usePostgres } from '../support/servers/postgres.js'
import { PostgresServer } from '../support/servers/postgres-server.js'
import { type MysqlServer, useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { until } from '../support/util/until.js'

interface Finding {
  level: string
  what: string
  risk?: string
  remedy?: string
}

const REASON = /the server was restarted or replaced, .* The grace period ends in \d+ s, at \d{4}-\S+Z/
const PERIOD = { cause: 'restart', remainingMs: expect.any(Number) }
const TWO_HOLDERS = expect.stringContaining('while their holders are still running')
const PAUSE = expect.stringContaining('wait for the grace period of 30s')

const cli = useCli({ url: '' })
const create = useLocksmiths()
const unwrap = (text: string) => text.replace(/\s+/g, ' ')

async function doctor(url: string, ...flags: string[]) {
  const { code, out, err } = await cli.call('doctor', '--json', '--url', url, ...flags)
  expect(err).toBe('')
  const findings: Finding[] = JSON.parse(out)
  return { code, findings, find: (text: string) => findings.find(({ what }) => what.includes(text)) }
}

/** Expects every command that inspects a store to explain its grace period. */
async function expectExplanations(url: string): Promise<void> {
  for (const command of [['ls'], ['top'], ['show', 'job']]) {
    const { code, out, err } = await cli.call(...command, '--url', url)
    expect({ code, out: unwrap(out), err }).toEqual({ code: 0, out: expect.stringMatching(REASON), err: '' })
    expect(out).not.toContain('transaction')
  }
  for (const command of [['ls'], ['show', 'job']]) {
    const { out } = await cli.call(...command, '--json', '--url', url)
    expect(JSON.parse(out)).toEqual({ held: expect.any(Array), pending: expect.any(Array), gracePeriod: PERIOD })
  }

  const { code, findings } = await doctor(url)
  expect(findings.filter(({ level }) => level !== 'note')).toMatchObject([{ level: 'problem', what: expect.stringMatching(REASON) }])
  expect(code).toBe(2)
}

/** Expects a lock to be granted at once after `lose`, although the store was in use just before. */
async function expectNoGracePeriod(store: LocksmithOptions, lose: () => Promise<unknown>): Promise<void> {
  const options = { ...store, graceMs: LONG_GRACE_MS }
  const before = create(options)
  await before.using('job', () => {})
  await before.close()
  await lose()
  await create(options).using('job', { waitMs: 20_000 }, () => {})
}

describe('Redis', () => {
  const redis = useRedis()
  const { start, call, shell } = useCli(redis)
  const restart = () => redis.server.restart({ keepData: true })
  const pause = (graceMs?: number) => beginGracePeriod({ url: redis.url }, restart, graceMs)

  function openTerminal({ skip }: TestContext, line: string, rows = 24): Terminal {
    skip(!hasTerminal(), 'tmux is not installed')
    const terminal = new Terminal({ HALOCKSMITH_URL: redis.url, LC_ALL: 'C.UTF-8' }, 80, rows)
    onTestFinished(() => terminal.close())
    terminal.type(line, 'Enter')
    return terminal
  }

  test('ls, top, show and doctor explain a grace period, and are silent without one', async () => {
    expect(JSON.parse((await call('ls', '--json')).out)).toEqual({ held: [], pending: [] })
    expect(JSON.parse((await call('show', '--json', 'job')).out)).toEqual({ held: [], pending: [] })
    await pause()
    await expectExplanations(redis.url)
  })

  test('top shows it above the locks and their details, until it ends', async (context) => {
    await create({ url: redis.url }).acquire('report', { owner: 'run', ttlMs: LONG_GRACE_MS })
    await pause()
    const terminal = openTerminal(context, 'halocksmith top', 10)
    await terminal.shows(/^halocksmith .*\n.*\nNew locks wait[\s\S]*^NAME .*\nreport [\s\S]*q quit/m)
    terminal.type('Enter')
    await terminal.shows(/^New locks wait[\s\S]*^report: held by owner run[\s\S]*esc back/m)

    await redis.command('DEL', '__halocksmith:{0}:grace')
    await terminal.shows(/^halocksmith .*\n.*\nreport: held by owner run/m)
  })

  test.each(['run --no-wait job -- echo ran', 'run --wait 1s job -- echo ran', 'run --once job -- echo ran', 'hold --wait 1s job'])(
    '%s exits as in an outage',
    async (command) => {
      await pause()
      const { code, out, err } = await shell(`halocksmith ${command}; exit`, PATIENT_REPLIES).exited
      expect({ code, out }).toEqual({ code: 69, out: '' })
      expect(err).toMatch(new RegExp(`^halocksmith: Failed to acquire lock "job": ${REASON.source}`, 'm'))
    },
  )

  test.each(['run job -- echo ran', 'hold job && echo ran'])('%s says once why it waits, and continues afterward', async (command) => {
    await pause(10_000)
    const { code, out, err } = await shell(`halocksmith ${command}`).exited
    expect({ code, out }).toEqual({ code: 0, out: 'ran\n' })
    expect(err.trimEnd().split('\n')).toEqual([expect.stringMatching(REASON)])
  })

  test('run does not blame a request that only seems to hold the lock', async (context) => {
    await pause()
    await start(['run', '--every', '1h', 'job', '--', 'true']).waitForOutput(REASON)
    const screen = await openTerminal(context, 'halocksmith run --every 1h --wait 3s job -- true; echo "code $?"').shows(/^code \d/m)
    expect(screen).toMatch(/^halocksmith: No lock is granted, because[\s\S]*^code 69/m)
    expect(screen).not.toContain('waiting for "job"')
  })

  test('--grace-period sets its length, and 0 turns it off', async () => {
    await call('run', 'job', '--', 'true')
    await restart()
    expect(await call('run', '--no-wait', '--grace-period', '1h', 'job', '--', 'true')).toMatchObject({ code: 69 })
    expect(JSON.parse((await call('ls', '--json')).out).gracePeriod.remainingMs).toBeGreaterThan(3_000_000)

    expect(await call('run', '--grace-period', '0', 'a', '--', 'echo', 'ran')).toMatchObject({ code: 0, out: 'ran\n', err: '' })
    expect(await shell('halocksmith hold --grace-period 0 b && echo ran').exited).toMatchObject({ code: 0, out: 'ran\n', err: '' })
    expect(await call('run', '--grace-period', 'soon', 'a', '--', 'true')).toMatchObject({
      code: 64,
      err: expect.stringContaining('--grace-period must be a duration'),
    })
  })

  test('doctor says that a user without INFO is not protected', async () => {
    await redis.command('ACL', 'SETUSER', 'blind', 'on', '>secret', ...ACL_RULES, '-info')
    const { find } = await doctor(redis.url.replace('//', '//blind:secret@'))
    expect(find("the server's settings")).toMatchObject({ risk: TWO_HOLDERS, remedy: 'Grant the user +info.' })
  })

  test("following doctor's advice makes a restart lossless", async () => {
    const { code, find } = await doctor(redis.url)
    const { level, risk, remedy = '' } = find('does not sync every write') ?? {}
    expect({ code, level, risk }).toEqual({ code: 0, level: 'note', risk: PAUSE })

    const settings = [...remedy.matchAll(/(\S*append\S*) (\w+)/g)].flatMap(([, name, value]) => [`--${name}`, `${value}`])
    const user = ['--user', 'locks', 'on', '>secret', ...ACL_RULES, ...(remedy.match(/\+\S+/g) ?? [])]
    await redis.server.restart({ args: [...settings, ...user] })
    const url = redis.url.replace('//', '//locks:secret@')
    await expectNoGracePeriod({ url }, () => redis.server.kill().then(() => redis.server.start()))
    const after = await doctor(url)
    expect({ code: after.code, advice: after.findings.filter(({ remedy }) => remedy) }).toEqual({ code: 0, advice: [] })
  })
})

describe('Redis with replicas', () => {
  const servers = useReplicaSet({ replicas: 2 })

  test("following doctor's advice makes a failover lossless", async () => {
    const { set } = servers
    const primary = await set.primary()
    const { level, risk, remedy = '' } = (await doctor(primary.url)).find('2 asynchronous replicas') ?? {}
    expect({ level, risk }).toEqual({ level: 'note', risk: PAUSE })

    const minReplicas = Number(/minReplicas: (\d+)/.exec(remedy)?.[1])
    await expectNoGracePeriod({ nodes: set.addresses, minReplicas }, async () => {
      const [next] = await set.replicas()
      await set.promote(next!)
      await set.whenLinked()
    })
    // The commands have no minReplicas.
    expect(unwrap((await cli.call('ls', '--nodes', set.addresses.join())).out)).toContain('the server has failed over')
  })
})

describe('Redis Cluster', () => {
  const cluster = useCluster({ replicas: 0 })

  test('doctor warns about eviction, which no grace period follows', async () => {
    const [node] = cluster.servers.nodes
    await node!.command('CONFIG', 'SET', 'maxmemory', '1gb', 'maxmemory-policy', 'allkeys-lru')
    onTestFinished(async () => void (await node!.command('CONFIG', 'SET', 'maxmemory', '0')))
    const { code, find } = await doctor(node!.url)
    expect({ code, finding: find('maxmemory-policy') }).toMatchObject({ code: 1, finding: { level: 'warning', risk: TWO_HOLDERS } })
  })

  test('the commands explain the grace period of one shard', async () => {
    const node = await cluster.getOwner('after')
    const store = { nodes: cluster.seeds }
    await cli.call('run', '--url', node.url, 'after', '--', 'true')
    await beginGracePeriod(store, () => node.restart({ keepData: true }).then(() => cluster.servers.waitUntilHealthy()))
    await expectExplanations(node.url)
  })
})

describe('PostgreSQL', () => {
  const postgres = usePostgres()

  test('the commands explain a grace period, and suspect no transaction', async () => {
    const url = (await postgres.createDatabase()).url()
    // The tests run the server without fsync.
    await beginGracePeriod({ url }, () => postgres.server.stop().then(() => postgres.server.start()))
    await expectExplanations(url)
  })

  test("following doctor's advice makes a restart lossless", async () => {
    const server = await PostgresServer.startNew({ settings: { fsync: 'off' } })
    onTestFinished(() => server.dispose())
    const url = server.url()
    const { code, find } = await doctor(url)
    const { level, risk, remedy = '' } = find('fsync is off') ?? {}
    expect({ code, level, risk }).toEqual({ code: 0, level: 'note', risk: PAUSE })
    expect((await doctor(url, '--grace-period', '0')).find('fsync is off')).toMatchObject({ level: 'warning', risk: TWO_HOLDERS })

    const [, name = '', value = ''] = /Set (\w+) to (\w+)/.exec(remedy) ?? []
    const restart = () => server.stop().then(() => server.start())
    server.settings = { ...server.settings, [name]: value }
    await restart()
    await expectNoGracePeriod({ url, prefix: 'durable:' }, restart)
    expect((await doctor(url, '--prefix', 'durable:')).find('fsync')).toBeUndefined()
  })

  test("following doctor's advice makes a failover lossless", async () => {
    const { server } = postgres
    const replica = await server.startReplica()
    onTestFinished(() => replica.dispose())
    const { code, find } = await doctor(postgres.url)
    const { level, risk, remedy = '' } = find('replication is asynchronous') ?? {}
    expect({ code, level, risk }).toEqual({ code: 0, level: 'note', risk: PAUSE })

    await server.query(`ALTER SYSTEM SET ${/set (\w+)/.exec(remedy)?.[1]} = '*'`)
    await server.query('SELECT pg_reload_conf()')
    await until(async () => (await server.query('SELECT sync_state FROM pg_stat_replication'))[0]?.sync_state === 'sync')
    // Commits wait for the replica only once the checkpointer has read the new setting.
    await server.query('CHECKPOINT')
    const store = { prefix: 'synchronous:', graceMs: LONG_GRACE_MS }
    const before = create({ ...store, url: postgres.url })
    await before.using('job', () => {})
    await before.close()

    await server.stop()
    await replica.promote()
    await create({ ...store, url: replica.url() }).using('job', { waitMs: 20_000 }, () => {})
  })
})

describe('MySQL', () => {
  const mysql = useRecordServer<MysqlServer>('mysql-mariadb', ['--log-bin'])
  const restart = () => mysql.server.stop().then(() => mysql.server.start())

  test("the commands explain a grace period, and following doctor's advice avoids the next", async () => {
    const { url, server } = mysql
    await server.query('SET GLOBAL innodb_flush_log_at_trx_commit = 2, GLOBAL sync_binlog = 0')
    const { code, findings } = await doctor(url)
    const advice = findings.filter(({ remedy }) => remedy)
    expect({ code, advice }).toMatchObject({ code: 0, advice: [{ risk: PAUSE }, { risk: PAUSE }] })
    await beginGracePeriod({ url }, restart)
    await expectExplanations(url)

    for (const { what, remedy = '' } of advice) await server.query(`SET GLOBAL ${what.split(' ')[0]} = ${/\d+/.exec(remedy)}`)
    await expectNoGracePeriod({ url, prefix: 'durable:' }, restart)
  })
})
