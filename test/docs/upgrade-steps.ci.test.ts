/**
 * The breaks in the changelog of 4.0.0. For each row, a program works on 3.5.3 and breaks on this build. It then gets the row's step as
 * printed. If the step promises to keep the locks, it must find the lock that 3.5.3 holds.
 */

import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer, get } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { uptime } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { MongoClient } from 'mongodb'
import pg from 'pg'
import postgresJs3 from 'postgres-3-4-9'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { HalocksmithOptions, HeldLock, LockFunction, Locksmith, LocksmithOptions } from '../../src/index.js'
import { type Application, type ApplicationKind, getApplicationKinds, type Settings } from '../stores/redis/own-connection/applications.js'
import { createCustomAdapter } from '../support/clients/custom-adapter.js'
import { connectNodeRedis, type RawClient, type Seed } from '../support/clients/libraries.js'
import { createTempDir } from '../support/file/temp-dir.js'
import { getRejection } from '../support/locksmiths.js'
import { CliProcess, useCli } from '../support/processes/cli.js'
import { unpackRelease, V3_5_3 } from '../support/released.js'
import { COMMAND_PERMISSIONS } from '../support/servers/acl-rules.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { startShardingProxy } from '../support/servers/sharding-proxy.js'
import { tlsFile } from '../support/servers/tls.js'
import { until } from '../support/util/until.js'
import { read } from '../tidy/project-files.js'

type Env = Record<string, string>

const REFUSED = { code: 'LOCK_OPTION' }
const BUSY = { code: 1, err: expect.stringContaining('is busy') }

const redis = useRedis()
const postgres = usePostgres({ tls: true })
const cli = useCli(redis)

/** An installed version of the package. Everything that it opens is closed after the test. */
class Version {
  /** @param entry a file in the package's `dist` */
  constructor(readonly entry: string) {}

  load(subpath = '') {
    return createRequire(this.entry)(`halocksmith${subpath}`)
  }

  open(options: LocksmithOptions): Locksmith {
    const locksmith: Locksmith = this.load().createLocksmith(options)
    onTestFinished(() => locksmith.close())
    return locksmith
  }

  openV2(options: HalocksmithOptions): LockFunction {
    const lock: LockFunction = this.load()({ retries: 0, ...options })
    onTestFinished(() => lock.close())
    return lock
  }

  /** Resolves to whether the lock `job` is busy. Rejects if the options are refused. */
  async isBusy(options: LocksmithOptions): Promise<boolean> {
    return !(await this.open(options).tryUsing('job', () => {})).ran
  }

  /** Starts a line of bash in which `$CLI` is the command. */
  shell(line: string, env: Env = {}): CliProcess {
    const reset = env.HALOCKSMITH_URL === undefined ? 'unset HALOCKSMITH_URL' : ''
    return cli.shell(
      `${reset}\nCLI=("${process.execPath}" "${join(this.entry, '../cli/main.js')}")\n${line.replaceAll('$CLI', CLI_WORDS)}`,
      { env },
    )
  }

  /** Runs a program that has the variable `halocksmith`, and resolves to its output. */
  async run(program: string, flags: readonly string[]): Promise<string> {
    const source = `const halocksmith = require(${JSON.stringify(join(this.entry, '../main.cjs'))})
      void (async () => { ${program} })().catch((error) => console.log(error.code))`
    return (await new CliProcess(process.execPath, [...flags, '-e', source], {}).exited).out.trim()
  }
}

const CLI_WORDS = `"\${CLI[@]}"`
const before = new Version(unpackRelease(V3_5_3))
const after = new Version(fileURLToPath(new URL('../../dist/index.js', import.meta.url)))

const section = read('CHANGELOG.md')
  .split(/^## /m)
  .find((text) => text.startsWith('4.0.0')) as string
const rows = Array.from(section.matchAll(/^\| (.+?) \| .+ \| (.+) \|$/gm), ([, who = '', step = '']) => ({ who, step })).slice(1)
const testedRows = new Set<string>()

/** Defines a test for the row that begins with `who`. It receives the code in the row's step. */
function testRow(who: string, run: (...code: string[]) => Promise<void>): void {
  const row = rows.find((candidate) => candidate.who.startsWith(who))
  if (row === undefined) throw new Error(`CHANGELOG.md has no row that begins with "${who}"`)
  testedRows.add(row.who)
  const code = Array.from(row.step.matchAll(/`(.+?)`/g), ([, text = '']) => text.replaceAll('\\|', '|'))
  test(who, () => run(...code))
}

const toOptions = (code: string): object => new Function(`return { ${code} }`)()
/** The default port may belong to a server of the developer. */
const onTestPort = (code: string) => code.replace('6379', String(redis.port))
const createDatabaseUrl = async () => (await postgres.createDatabase()).url()

async function connectClient(options = {}): Promise<RawClient> {
  const client = await connectNodeRedis('redis-6', { url: redis.url, ...options })
  onTestFinished(() => client.destroy())
  return client
}

/** Connects a client of a library, to the server or through sentinels. */
async function connectApplication(name: string, settings: Settings = {}, sentinels?: readonly Seed[]): Promise<Application> {
  const kind = getApplicationKinds(sentinels ? 'sentinel' : 'server').find((candidate) => candidate.name === name) as ApplicationKind
  const seeds = (sentinels ?? [redis]).map(({ host, port }) => ({ host, port })) as [Seed]
  const application = await kind.connect({ seeds, tlsAddresses: {} }, settings)
  onTestFinished(async () => void (await application.close()))
  return application
}

/** While 3.5.3 holds a lock with the options, this build refuses them, and finds that lock with the changed ones. */
async function expectSameLocks(options: LocksmithOptions, changed: LocksmithOptions): Promise<void> {
  await before.open(options).acquire('job')
  await expect(after.isBusy(options)).rejects.toMatchObject(REFUSED)
  expect(await after.isBusy(changed)).toBe(true)
}

/** The same for the command line. `changed` is the beginning of the changed command. */
async function expectSameLocksInCommand(flags: string, env: Env, changed: string): Promise<void> {
  await before.shell(`exec $CLI run ${flags} job -c 'echo ready; exec sleep 100'`, env).waitForOutput(/ready/)
  expect(await after.shell(`$CLI run -n ${flags} job -- true`, env).exited).toMatchObject({ code: 64 })
  expect(await after.shell(`${changed} -n ${flags} job -- true`, env).exited).toMatchObject(BUSY)
}

describe('the store', () => {
  testRow('Call `createLocksmith()` without a store', async (url) => {
    expect(() => after.open({})).toThrow(url)
    expect(() => after.open({ redis: { port: redis.port } })).toThrow(onTestPort(url))
    const options = { url: undefined, redis: { port: redis.port } }
    await expectSameLocks(options, { ...options, ...toOptions(onTestPort(url)) })
  })

  testRow('Have a prefix, table or path that', async (option, flag) => {
    const options = { url: redis.url, prefix: 'shop:\r' }
    await expectSameLocks(options, { ...options, ...toOptions(option) })
    await expectSameLocksInCommand(`--url ${redis.url} --prefix '$APP:'`, {}, `$CLI run ${flag}`)
  })

  testRow('Have `keyPrefix` in', async (option) => {
    const options = { url: redis.url, redis: { keyPrefix: 'shop:' } }
    await expectSameLocks(options, { ...options, ...toOptions(option) })
    expect(() => after.open({ nodes: [{ port: redis.port, keyPrefix: 'shop:' }] })).toThrow(option)
    expect(() => after.openV2({ port: redis.port, keyPrefix: 'shop:' })).toThrow(option)

    for (const name of ['redis 6', 'iovalkey']) {
      const { client } = await connectApplication(name, { keyPrefix: 'shop:' })
      expect(await before.isBusy({ client, onWarning() {} })).toBe(true)
      expect(() => after.open({ client })).toThrow(option)
      expect(await after.isBusy({ client, ...toOptions(option) })).toBe(true)
    }
  })

  testRow('Pass an address together with an inherited getter', async () => {
    const address = { host: '127.0.0.1', port: redis.port }
    await expectSameLocks({ redis: Object.assign(Object.create({ db: 3 }), address) }, { redis: address })
  })
})

describe('a Redis client', () => {
  const UNAVAILABLE = { code: 'LOCK_UNAVAILABLE' }

  testRow('Log in a Redis client only with', async (option) => {
    const client = await connectClient({ RESP: 2 })
    await redis.command('CONFIG', 'SET', 'requirepass', 'secret')
    onTestFinished(async () => void (await redis.command('CONFIG', 'SET', 'requirepass', '')))
    await client.auth({ password: 'secret' })
    await before.open({ client, onWarning() {} }).acquire('job')
    await expect(after.isBusy({ client })).rejects.toMatchObject(UNAVAILABLE)
    expect(await after.isBusy({ client: await connectClient({ [option]: 'secret' }) })).toBe(true)
  })

  testRow('Block a Redis client before', async (step) => {
    const [blocked, client] = [await connectClient({ database: 2 }), await connectClient({ database: 2 })]
    blocked.blPop('jobs', 0).catch(() => {})
    await before.open({ client: blocked }).acquire('job')
    await expect(after.isBusy({ client: blocked })).rejects.toMatchObject(UNAVAILABLE)

    const locksmith = after.open({ client })
    await new Function('locksmith', `return (async () => { ${step} })()`)(locksmith)
    client.blPop('jobs', 0).catch(() => {})
    expect(await locksmith.tryAcquire('job')).toBeNull()
  })

  testRow('Pass a Redis client whose server is at', async (setting) => {
    const client = await connectClient()
    const count = (await redis.clientList()).length
    await redis.command('CONFIG', 'SET', setting, count)
    onTestFinished(async () => void (await redis.command('CONFIG', 'SET', setting, 1_000)))
    await before.open({ client, onWarning() {} }).acquire('job')
    const locksmith = after.open({ client })
    await expect(locksmith.tryAcquire('job')).rejects.toMatchObject(UNAVAILABLE)

    await redis.command('CONFIG', 'SET', setting, 1_000)
    await until(async () => (await locksmith.tryAcquire('job').catch(() => undefined)) === null)
  })

  testRow('Pass your own wrapper of a node-redis', async () => {
    const client = await connectClient()
    const wrapper = { isOpen: true, isReady: true, sendCommand: client.sendCommand.bind(client), on() {}, removeListener() {} }
    await expectSameLocks({ client: wrapper, onWarning() {} }, { client })
  })

  describe('of GLIDE', () => {
    testRow('Log in a Redis client only with', async (option) => {
      await redis.command('ACL', 'SETUSER', 'app', 'reset', 'on', '>first', '~*', '&*', '+@all')
      const login = { username: 'app', password: 'first' }
      const [older, newer] = [await connectApplication('GLIDE', login), await connectApplication('GLIDE', login)]
      await redis.command('ACL', 'SETUSER', 'app', '<first', '>second')
      for (const { setPassword } of [older, newer]) await setPassword('second')
      await before.open({ client: older.client, onWarning() {} }).acquire('job')
      await expect(after.isBusy({ client: newer.client })).rejects.toMatchObject(UNAVAILABLE)

      const { client } = await connectApplication('GLIDE', { ...login, [option]: 'second' })
      expect(await after.isBusy({ client })).toBe(true)
    })

    testRow('Pass your own wrapper of a node-redis', async () => {
      const { client } = await connectApplication('GLIDE')
      await expectSameLocks({ client: { customCommand: client.customCommand.bind(client) }, onWarning() {} }, { client })
    })
  })

  describe('of ioredis with Sentinel', () => {
    const replicas = useReplicaSet({ replicas: 1, sentinels: 1 })

    testRow('Pass a Redis client whose server is at', async () => {
      const { sentinels } = replicas.set
      const { client } = await connectApplication('ioredis 6', {}, sentinels)
      for (const sentinel of sentinels) await sentinel.kill()
      await before.open({ client, onWarning() {} }).acquire('job')
      const locksmith = after.open({ client, onWarning() {} })
      await expect(locksmith.tryAcquire('job')).rejects.toMatchObject(UNAVAILABLE)

      await sentinels[0]?.restart()
      await until(async () => (await locksmith.tryAcquire('job').catch(() => undefined)) === null)
    })
  })
})

describe('a server that may have lost locks', () => {
  const replicas = useReplicaSet({ replicas: 1, sentinels: 1 })

  testRow('Need a lock right after', async (_doctor, shorter, off) => {
    const open = (version: Version, prefix: string, options = {}) => version.open({ url: redis.url, prefix, onWarning() {}, ...options })
    const [released, current] = [open(before, 'a:'), open(after, 'b:')]
    const [withShorter, without] = [open(after, 'c:', toOptions(shorter)), open(after, 'd:', toOptions(off))]
    for (const locksmith of [released, current, withShorter, without]) await locksmith.using('job', () => {})

    await redis.server.restart()
    const attempt = (locksmith: Locksmith) => locksmith.tryAcquire('job').catch((error) => error.message)
    for (const locksmith of [released, without, withShorter]) await locksmith.acquire('job', { waitMs: 20_000 })
    await until(async () => /grace period/.test(await attempt(current)))
  })

  testRow('Lock while a replica is down', async (command) => {
    const { sentinels, sentinelAddresses, nodes } = replicas.set
    const primary = await replicas.set.primary()
    const [sentinel] = sentinels as [(typeof sentinels)[number]]
    const open = (version: Version) => version.open({ sentinels: sentinelAddresses, onWarning() {} })
    const canLock = (locksmith: Locksmith) => locksmith.using('job', { waitMs: 1_000 }, () => true).catch(() => false)
    const [released, current] = [open(before), open(after)]
    for (const locksmith of [released, current]) await locksmith.using('job', () => {})

    await nodes.find((node) => node !== primary)?.kill()
    await sentinel.kill()
    await until(async () => !(await canLock(current)), { timeoutMs: 20_000 })
    await released.using('other', () => {})

    await sentinel.restart()
    await sentinel.command(...command.split(' '))
    const connected = open(after)
    await connected.using('next', () => {})
    await sentinel.kill()
    const killedAtMs = performance.now()
    // The last confirmation of a sentinel counts for a few seconds.
    await until(async () => (await connected.using('next', () => performance.now())) > killedAtMs + 4_000, { timeoutMs: 20_000 })
  })
})

describe('callbacks', () => {
  testRow('Let a callback or', async (option) => {
    const lose = (locksmith: Locksmith, options = {}) => locksmith.using('job', options, () => locksmith.forceRelease('job'))
    expect(await lose(before.open({ url: redis.url }))).toBe(1)
    const locksmith = after.open({ url: redis.url })
    await expect(lose(locksmith)).rejects.toMatchObject({ code: 'LOCK_LOST' })
    expect(await lose(locksmith, toOptions(option))).toBe(1)

    const outlastClose = (version: Version, options = {}) => {
      const closing = version.open({ url: redis.url })
      return closing.using('other', options, () => closing.close())
    }
    await outlastClose(before)
    await expect(outlastClose(after)).rejects.toMatchObject({ code: 'LOCK_LOST' })
    await outlastClose(after, toOptions(option))

    const restored = await locksmith.restore((await locksmith.acquire('job')).serialize())
    await locksmith.forceRelease('job')
    await expect(restored[Symbol.asyncDispose]()).rejects.toMatchObject({ code: 'LOCK_LOST' })
  })

  testRow('Throw in an `await using` block', async (original, option) => {
    const failure = new Error('the work has failed')
    const fail = async (version: Version, options = {}) => {
      const locksmith = version.open({ url: redis.url })
      await using _ = await locksmith.acquire('job', options)
      await locksmith.forceRelease('job')
      throw failure
    }
    await expect(fail(before)).rejects.toBe(failure)
    const error = await fail(after).catch((thrown) => thrown)
    expect(error).toMatchObject({ name: 'SuppressedError', error: { code: 'LOCK_LOST' } })
    expect(new Function('error', `return ${original}`)(error)).toBe(failure)
    await expect(fail(after, toOptions(option))).rejects.toBe(failure)
  })

  testRow('Leave a lock without a reference', async (_, limit) => {
    const waitForForgotten = (version: Version, prefix: string, options = '') => {
      const program = `const open = () => halocksmith.createLocksmith({ url: '${redis.url}', prefix: '${prefix}', ttlMs: 2_500 })
        await open().acquire('job', { ${options} }).then(() => {})
        setInterval(gc, 100).unref()
        await open().acquire('job', { waitMs: 6_000 })
        console.log('granted')`
      return version.run(program, ['--expose-gc'])
    }
    const results = [waitForForgotten(before, 'a:'), waitForForgotten(after, 'b:'), waitForForgotten(after, 'c:', limit)]
    expect(await Promise.all(results)).toEqual(['granted', 'LOCK_TIMEOUT', 'granted'])
  })

  testRow('Return a `Response`', async (code) => {
    const share = async (version: Version, name: string, job: () => unknown) => {
      await version.open({ url: redis.url }).once(name, { keepMs: 60_000 }, job)
      return version.open({ url: redis.url }).once(name, () => 'ran again')
    }
    const fetchPrice = () => Response.json({ price: 42 })
    expect(await share(before, 'a', fetchPrice)).toEqual({})
    await expect(share(after, 'b', fetchPrice)).rejects.toMatchObject({ code: 'LOCK_ONCE_FAILED' })
    const readData = new Function(`return async (response) => ${code}`)()
    expect(await share(after, 'c', () => readData(fetchPrice()))).toEqual({ price: 42 })
  })

  testRow('Pass a generator as a callback', async (code) => {
    async function* pages() {
      yield await after.isBusy({ url: redis.url })
    }
    expect((await (await before.open({ url: redis.url }).using('job', pages)).next()).value).toBe(false)
    const locksmith = after.open({ url: redis.url })
    await expect(locksmith.using('job', pages)).rejects.toMatchObject(REFUSED)

    const source = `return async function* (locksmith, name, pages) { const lock = ${code}; try { yield* pages() } finally { await lock.release() } }`
    const results: boolean[] = []
    for await (const isBusy of new Function(source)()(locksmith, 'job', pages)) results.push(isBusy)
    expect([...results, await after.isBusy({ url: redis.url })]).toEqual([true, false])
  })

  testRow('Pass a signal or a promise', async (code) => {
    const signal = AbortSignal.abort(new Error('stopped'))
    expect(await before.open({ url: redis.url }).using('job', signal as object, () => 'ran')).toBe('ran')
    const locksmith = after.open({ url: redis.url })
    await expect(locksmith.using('job', signal as object, () => 'ran')).rejects.toMatchObject(REFUSED)
    await expect(locksmith.using('job', new Function('signal', `return ${code}`)(signal), () => 'ran')).rejects.toThrow('stopped')
  })

  testRow('Shorten the `everyMs` of a job', async () => {
    const codes: string[] = []
    const options = { url: redis.url, onWarning: ({ code }: { code: string }) => void codes.push(code) }
    const runOften = async (locksmith: Locksmith) => (await locksmith.tryOnce('job', { everyMs: 500 }, () => {})).ran
    const released = before.open(options)
    await released.once('job', { everyMs: 86_400_000 }, () => {})
    expect(await runOften(released)).toBe(false)
    await until(() => codes.includes('JOB_SKIPPED'))

    const locksmith = after.open({ url: redis.url })
    await until(() => runOften(locksmith), { timeoutMs: 20_000 })
  })

  testRow('Set `renewInThread` although', async (flag) => {
    const permission = process.allowedNodeEnvironmentFlags.has('--permission') ? '--permission' : '--experimental-permission'
    const flags = [permission, '--allow-fs-read=*', ...(process.allowedNodeEnvironmentFlags.has('--allow-net') ? ['--allow-net'] : [])]
    const program = `const locksmith = halocksmith.createLocksmith({ url: '${redis.url}', renewInThread: true })
      await locksmith.using('job', () => console.log('ran'))
      await locksmith.close()`
    expect(await before.run(program, flags)).toBe('ran')
    expect(await after.run(program, flags)).toBe('LOCK_OPTION')
    expect(await after.run(program, [...flags, flag])).toBe('ran')
  })
})

describe('code for earlier builds', () => {
  testRow('Pass `postgres`, `mysql`', async () => {
    const store = new (before.load('/memory').MemoryStore)()
    const options = { store, onWarning: () => {} }
    await expectSameLocks({ ...options, postgres: { table: 'locks' } }, options)
    for (const name of ['mysql', 'mongodb', 'sentinelName', 'failover', 'failoverAfterMs']) {
      expect(() => after.open({ store, [name]: 'any' })).toThrow(`${name} cannot be combined with store`)
    }
  })

  testRow('Have a member that 3.5.3 marks', async () => {
    const raw = await connectClient()
    const uses: Record<string, (version: Version, members: object) => unknown> = {
      RedisClient: (version, members) => version.open({ client: Object.assign(createCustomAdapter(raw), members) }),
      LockStore: (version, members) => version.open({ store: Object.assign(new (after.load('/memory').MemoryStore)(), members) }),
      StoreHarness: (version, members) => version.load('/testing').storeConformance(members),
    }
    const renames = [...read('docs/upgrading.md').matchAll(/^\| `(\w+)` \| `(\w+)` \| `(\w+)` \|$/gm)]
    expect(renames).toHaveLength(11)
    for (const [, type = '', oldName = '', name = ''] of renames) {
      const use = (version: Version, member: string) => () => uses[type]?.(version, { [member]: () => {} })
      expect(use(before, oldName)).not.toThrow()
      expect(use(after, oldName)).toThrow(
        expect.objectContaining({ ...REFUSED, message: expect.stringContaining(`${oldName} to ${name}`) }),
      )
      for (const version of [before, after]) expect(use(version, name)).not.toThrow()
    }

    const adapter = before.load('/clients').toRedisClient(raw)
    expect(() => after.open({ client: adapter })).toThrow('pass the Redis client that it was created from')
    await adapter.close()
  })

  testRow('Read `circle`', async (code) => {
    const cycle = [{ name: 'a' }]
    const createError = (version: Version) => new (version.load().LockDeadlockError)('deadlock', { cycle })
    expect([createError(before).circle, createError(after).circle]).toEqual([cycle, undefined])
    expect(new Function('error', `return ${code}`)(createError(after))).toBe(cycle)
  })

  testRow('Pass a stub of a locksmith', async (code) => {
    const grant = async () => ({ remainingMs: Number.POSITIVE_INFINITY, release: async () => {} })
    const stub = { semaphore: (name: string) => ({ name, acquire: grant }) }
    const call = async (version: Version, locksmith: unknown) =>
      version
        .load('/rate-limit')
        .createRateLimiter(locksmith, 'api', { windowMs: 60_000, maxCalls: 1 })
        .using(() => 'called')
    expect(await call(before, stub)).toBe('called')
    await expect(call(after, stub)).rejects.toMatchObject(REFUSED)
    const create = new Function('createLocksmith', 'TestStore', `return ${code}`)
    expect(await call(after, create(after.open.bind(after), after.load('/testing').TestStore))).toBe('called')
  })

  testRow('Get the warning `CAPACITY`', async () => {
    const call = async (version: Version, divisor: number) => {
      const store = Object.defineProperties(new (version.load('/memory').MemoryStore)(), { maxClaims: { value: 100 }, hasPools: {} })
      const limits = { windowMs: 60_000 / divisor, maxCalls: 120 / divisor }
      const locksmith = version.open({ store, onWarning: () => {} })
      return version
        .load('/rate-limit')
        .createRateLimiter(locksmith, 'api', limits)
        .using(() => 'called')
    }
    expect(await call(before, 1)).toBe('called')
    await expect(call(after, 1)).rejects.toMatchObject(REFUSED)
    expect(await call(after, 2)).toBe('called')
  })

  testRow('Call `fence()` as a Redis user', async (permission) => {
    await redis.command('ACL', 'SETUSER', 'no-eval', 'reset', 'on', '>secret', '~*', '+@all', '-eval')
    const [full, restricted] = [await connectClient(), await connectClient({ username: 'no-eval', password: 'secret' })]
    const run = (version: Version, client: RawClient) => version.load('/fence').fence(1, client).eval('return 1', ['stock'], [])
    for (const version of [before, after]) await run(version, full)
    expect(await run(before, restricted)).toMatchObject({ applied: true })
    await expect(run(after, restricted)).rejects.toMatchObject({ replyCode: 'NOPERM' })
    await redis.command('ACL', 'SETUSER', 'no-eval', permission)
    expect(await run(after, restricted)).toMatchObject({ applied: true })
  })
})

describe('the command line', () => {
  const servers = useReplicaSet({ replicas: 1, sentinels: 1 })

  testRow('Run a command without `--url`', async (fromVariable, local) => {
    await expectSameLocksInCommand('', { REDIS_URL: `${redis.url}/3` }, `$CLI run ${fromVariable}`)
    await before.open({ url: redis.url }).acquire('job')
    expect(await after.shell(`$CLI run -n ${onTestPort(local)} job -- true`).exited).toMatchObject(BUSY)
  })

  testRow('Set `HALOCKSMITH_PREFIX` or', async (prefix, table) => {
    await expectSameLocksInCommand('', { HALOCKSMITH_URL: redis.url, HALOCKSMITH_PREFIX: 'shop:' }, `$CLI run ${prefix}`)
    await expectSameLocksInCommand('', { HALOCKSMITH_URL: await createDatabaseUrl(), HALOCKSMITH_TABLE: 'locks' }, `$CLI run ${table}`)
  })

  testRow('Pass `--sentinels` while', async (assignment) => {
    const { sentinelAddresses, addresses } = servers.set
    const env = { REDIS_URL: `redis://${addresses[0]}/3` }
    await expectSameLocksInCommand(`--sentinels ${sentinelAddresses.join()}`, env, `${assignment} $CLI run`)
  })

  testRow('Run `release --holder` with a fencing token', async () => {
    const locksmith = after.open({ url: redis.url })
    const release = async (version: Version, name: string, select: (lock: HeldLock) => number) => {
      const holder = select(await locksmith.acquire(name))
      return version.shell(`$CLI release --url ${redis.url} --yes --holder ${holder} ${name}`).exited
    }
    const out = expect.stringContaining('released')
    expect(await release(before, 'a', (lock) => lock.fencingToken)).toMatchObject({ code: 0, out, err: '' })
    expect(await release(after, 'b', (lock) => lock.fencingToken)).toMatchObject({ code: 0, out, err: expect.stringContaining('Waiting') })
    expect(await release(after, 'c', () => process.pid)).toMatchObject({ code: 0, out, err: '' })
  })

  testRow('Rely on `doctor` to fail', async (flag) => {
    const line = `$CLI doctor --url ${redis.url}`
    const out = expect.stringContaining('does not sync every write')
    expect(await before.shell(line).exited).toMatchObject({ code: 1, out })
    expect(await after.shell(line).exited).toMatchObject({ code: 0, out })
    expect(await after.shell(`${line} ${flag}`).exited).toMatchObject({ code: 1, out })
  })

  testRow('Rely on the exit code of `run`', async (suffix) => {
    // The holder is not notified of a deleted key.
    const flush = `"${process.execPath}" -e "require('net').connect(${redis.port}).end('FLUSHALL\\r\\n').resume()"`
    for (const mode of ['', '--once', '--every 1h']) {
      const line = `$CLI run --url ${redis.url} ${mode} job -- ${flush}`
      expect(await before.shell(line).exited).toMatchObject({ code: 0 })
      expect(await after.shell(line).exited).toMatchObject({ code: 75, err: expect.stringContaining('was lost') })
      expect(await after.shell(`${line} ${suffix}`).exited).toMatchObject({ code: 0 })
    }
  })
})

describe('the dashboard', () => {
  async function getStatus(version: Version, options: object, host = 'localhost'): Promise<number | undefined> {
    const server = createServer(version.load('/dashboard').createDashboard(version.open({ url: redis.url }), options))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    const { port } = server.address() as AddressInfo
    const [response] = await once(get({ host: '127.0.0.1', port, path: '/locks.json', headers: { host }, agent: false }), 'response')
    return response.resume().statusCode
  }

  testRow('Give the dashboard `token: undefined`', async (_, unset) => {
    expect(await getStatus(before, { token: undefined })).toBe(200)
    await expect(getStatus(after, { token: undefined })).rejects.toMatchObject(REFUSED)
    expect([await getStatus(after, { token: 'a-secret-of-some-length' }), await getStatus(after, {})]).toEqual([401, 200])

    const env = { HALOCKSMITH_URL: redis.url, HALOCKSMITH_DASHBOARD_TOKEN: '' }
    await before.shell('exec $CLI dashboard --port 0', env).waitForOutput(/http:/)
    expect(await after.shell('$CLI dashboard --port 0', env).exited).toMatchObject({ code: 64 })
    await after.shell(`${unset}; exec $CLI dashboard --port 0`, env).waitForOutput(/http:/)
  })

  testRow('Reach a dashboard by hostname', async (option) => {
    expect(await getStatus(before, {}, 'locks.example.com')).toBe(200)
    expect(await getStatus(after, {}, 'locks.example.com')).toBe(421)
    expect(await getStatus(after, toOptions(option), 'locks.example.com')).toBe(200)
  })
})

describe('databases', () => {
  const mongodb = useRecordServer('mongodb-standalone')

  testRow('Select a PostgreSQL schema', async (option) => {
    const url = `${await createDatabaseUrl()}?schema=acme`
    await expectSameLocks({ url }, { url, ...toOptions(option) })
  })

  testRow('Have a TLS parameter in a URL', async (verified, plain, _, plainOnMongodb, profile) => {
    const url = `${await createDatabaseUrl()}?sslaccept=strict`
    await expectSameLocks({ url }, { url: `${url}&${plain}` })
    expect(await after.isBusy({ url: `${url}&${verified}&sslrootcert=${tlsFile('authority.pem')}` })).toBe(true)

    const mongodbUrl = `${mongodb.url}${mongodb.url.includes('?') ? '&' : '?'}tlsCAFile=${tlsFile('authority.pem')}`
    await expectSameLocks({ url: mongodbUrl }, { url: `${mongodbUrl}&${plainOnMongodb}` })

    // Only Amazon's servers have a certificate of this profile, so these locksmiths do not connect.
    const mysqlUrl = `mysql://localhost/shop?${profile}`
    before.open({ url: `${mysqlUrl}&ssl-mode=VERIFY_IDENTITY` })
    expect(() => after.open({ url: `${mysqlUrl}&ssl-mode=VERIFY_IDENTITY` })).toThrow('ignores the other TLS parameters')
    after.open({ url: mysqlUrl })
  })

  testRow('Have a parameter for the server in a URL', async () => {
    const url = await createDatabaseUrl()
    await expectSameLocks({ url: `${url}?hostaddr=127.0.0.2` }, { url })
  })

  testRow('Name the table `halocksmith.halocksmith`', async (option) => {
    const url = await createDatabaseUrl()
    await before.open({ url, postgres: { table: 'halocksmith' } }).acquire('job')
    await expect(after.isBusy({ url, postgres: { table: 'halocksmith.halocksmith' } })).rejects.toMatchObject(REFUSED)
    expect(await after.isBusy({ url, ...toOptions(option) })).toBe(true)
  })

  testRow('Pass a postgres.js instance in a bundle', async (option) => {
    // Only version 4 is installed under the package's name. test/package has real bundles.
    const client = postgresJs3(postgres.url, { database: (await postgres.createDatabase()).name, onnotice: () => {} })
    onTestFinished(() => client.end())
    await expectSameLocks({ client }, { client, ...new Function('postgres', `return { ${option} }`)(postgresJs3) })
    expect(() => after.open({ client })).toThrow(option)
  })

  testRow('Pass a MongoDB client', async () => {
    const client = await new MongoClient(mongodb.url, { monitorCommands: true }).connect()
    onTestFinished(() => client.close())
    const db = client.db()
    const imitation = { databaseName: db.databaseName, command: db.command.bind(db), listCollections: db.listCollections.bind(db) }
    const commands: unknown[] = []
    client.on('commandStarted', (command) => commands.push(command))

    const options = { prefix: 'client:', onWarning() {} }
    await after.open({ ...options, client }).using('job', () => {})
    expect(commands).toEqual([])
    await expectSameLocks({ ...options, client: imitation }, { ...options, client })
    expect(commands).not.toEqual([])
  })

  testRow('Lock a name that ends with', async () => {
    const url = await createDatabaseUrl()
    const lock = (version: Version, name: string) => version.open({ url }).using(name, () => 'ran')
    expect(await lock(before, 'job\u0001grace')).toBe('ran')
    await expect(lock(after, 'job\u0001grace')).rejects.toMatchObject(REFUSED)
    expect(await lock(after, 'job:grace')).toBe('ran')
  })

  testRow('Call `guard()` in a copy', async () => {
    const original = await postgres.createDatabase()
    const first = before.open({ url: original.url() })
    await first.using('job', () => {})
    await first.close()
    await postgres.server.query(`CREATE DATABASE "${original.name}_copy" TEMPLATE "${original.name}"`)
    const copyUrl = postgres.server.url({ database: `${original.name}_copy` })

    const commitInCopy = async (version: Version, url: string) => {
      const client = new pg.Client(copyUrl)
      await client.connect()
      onTestFinished(() => client.end())
      await version.open({ url }).using('job', async (lock: HeldLock) => {
        await client.query('BEGIN')
        await version
          .load('/fence')
          .guard(lock, client)
          .finally(() => client.query('COMMIT'))
      })
    }
    await commitInCopy(before, original.url())
    await expect(commitInCopy(after, original.url())).rejects.toMatchObject(REFUSED)
    await commitInCopy(after, copyUrl)
  })

  /** Resolves to the keepalive time of a guarded transaction, in seconds. */
  async function runGuarded(version: Version, url: string, role = 'NONE'): Promise<number> {
    const client = new pg.Client(url)
    await client.connect()
    onTestFinished(() => client.end())
    return version.open({ url }).using('job', async (lock: HeldLock) => {
      await client.query(`BEGIN; SET LOCAL ROLE ${role}`)
      try {
        await version.load('/fence').guard(lock, client)
        return Number((await client.query('SHOW tcp_keepalives_idle')).rows[0].tcp_keepalives_idle)
      } finally {
        await client.query('COMMIT')
      }
    })
  }

  testRow('Call `guard()` on PostgreSQL behind RDS Proxy', async () => {
    const url = await createDatabaseUrl()
    expect(await runGuarded(before, url)).toBeGreaterThan(30)
    expect(await runGuarded(after, url)).toBeLessThan(30)
  })

  testRow('Call `guard()` as a role that may not', async (privilege) => {
    const url = await createDatabaseUrl()
    const admin = new pg.Client(url)
    await admin.connect()
    onTestFinished(() => admin.end())
    await runGuarded(before, url)
    const functions = 'FUNCTION pg_postmaster_start_time, set_config'
    await admin.query(`CREATE ROLE without_functions; REVOKE EXECUTE ON ${functions} FROM PUBLIC;
      GRANT USAGE ON SCHEMA halocksmith TO without_functions; GRANT SELECT, UPDATE ON halocksmith.halocksmith TO without_functions`)

    await runGuarded(before, url, 'without_functions')
    // Each error names the grant for one of the two functions.
    for (let count = 0; count < 2; count++) {
      const { code, message } = await getRejection(runGuarded(after, url, 'without_functions'))
      expect(code).toBe('LOCK_UNAVAILABLE')
      const [grant = ''] = RegExp(`GRANT ${privilege} ON FUNCTION \\w+ TO `).exec(message) ?? []
      await admin.query(`${grant} without_functions`)
    }
    await runGuarded(after, url, 'without_functions')
  })
})

describe('the v2 API', () => {
  const GIVES_UP = /^(maximum retries|failed to acquire)/

  testRow('Use the v2 API with a Redis user', async (rules, option) => {
    await redis.command('ACL', 'SETUSER', 'locks', 'reset', 'on', '>secret', '~__halocksmith:*', '&__halocksmith:*', ...COMMAND_PERMISSIONS)
    const options = { port: redis.port, username: 'locks', password: 'secret' }
    const release = await before.openV2(options)('job')
    await expect(after.openV2(options)('other')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })

    const queued = after.openV2({ ...options, ...toOptions(option) })
    await expect(queued('job')).rejects.toThrow(GIVES_UP)
    await (await queued('a'))()

    await redis.command('ACL', 'SETUSER', 'locks', ...rules.split(' '))
    await expect(after.openV2(options)('job')).rejects.toThrow(GIVES_UP)
    await release()
    await (await after.openV2(options)('job'))()

    await after.openV2(options)('{b}')
    await expect(after.openV2(options)('b')).rejects.toMatchObject({ code: 'LOCK_CONFLICT' })
    await Promise.all([queued('{c}'), queued('c')])
  })

  testRow('Give the v2 API `url: undefined`', async (_, option) => {
    const socket = { port: redis.port }
    const release = await before.openV2({ socket, url: undefined, prefix: '' })('job')
    expect(() => after.openV2({ socket, url: undefined })).toThrow('url is required')
    expect(() => after.openV2({ ...socket, url: undefined })).toThrow('Check for an unset environment variable')
    expect(() => after.openV2({ socket, prefix: '' })).toThrow(option)
    await expect(after.openV2({ socket, prefix: '', ...toOptions(option) })('job')).rejects.toThrow(GIVES_UP)
    await release()
  })
})

describe('proxies, leaders, limiters and large inputs', () => {
  testRow('Select a Redis database behind a proxy', async () => {
    const proxy = await startShardingProxy([redis], { posesAsServer: true, ignoresSelect: true })
    onTestFinished(() => proxy.close())
    await before.open({ url: `${proxy.url}/7` }).acquire('job')

    for (const options of [{ url: `${proxy.url}/7` }, { client: await connectClient({ url: `${proxy.url}/7` }) }]) {
      await expect(after.open(options as LocksmithOptions).acquire('job')).rejects.toThrow('Remove the database number')
    }
    expect(await after.isBusy({ url: proxy.url })).toBe(true)
  })

  testRow('Call `lock.release()` in `lead()`', async (statement) => {
    const isAborted = async (version: Version, stepDown: string) => {
      const signals: AbortSignal[] = []
      const leader = new Function('signals', `return async (lock) => { signals.push(lock.signal); ${stepDown} }`)(signals)
      await version.open({ url: redis.url }).lead('job', leader)
      expect(await version.isBusy({ url: redis.url })).toBe(false)
      return signals[0]?.aborted
    }
    expect(await isAborted(before, 'await lock.release()')).toBe(false)
    expect(await isAborted(after, 'await lock.release()')).toBe(true)
    expect(await isAborted(after, statement)).toBe(false)
  })

  testRow('Pass an input beyond its', async () => {
    const request = (version: Version, length: number) => version.open({ url: redis.url }).locks.request('x'.repeat(length), () => 'ran')
    expect(await request(before, 2 ** 20 + 1)).toBe('ran')
    await expect(request(after, 2 ** 20 + 1)).rejects.toThrow(/1048576|1,048,576|1 MiB/)
    expect(await request(after, 2 ** 20)).toBe('ran')
  })

  testRow("Close a locksmith while a rate limiter's", async (_, step) => {
    const startCall = async (version: Version) => {
      const { FakeClock, TestStore } = version.load('/testing')
      const clock = new FakeClock()
      const locksmith: Locksmith = version.load().createLocksmith({ store: new TestStore({ clock }) })
      const limiter = version.load('/rate-limit').createRateLimiter(locksmith, 'api', { maxCalls: 1, windowMs: 60_000 })
      await new Promise((onStart) => void limiter.using(() => new Promise(onStart)))
      return { locksmith, clock }
    }
    await (await startCall(before)).locksmith.close()

    const { locksmith, clock } = await startCall(after)
    const closing = locksmith.close().then(() => 'closed')
    expect(await Promise.race([closing, clock.advance(1_000).then(() => 'open')])).toBe('open')
    await new Function('locksmith', 'clock', `return (async () => { ${step} })()`)(locksmith, clock)
    expect(await closing).toBe('closed')
  })

  testRow('Expect the state `held` until', async (check) => {
    const handOffBeforeOutage = async (version: Version) => {
      const { FakeClock, TestStore } = version.load('/testing')
      const clock = new FakeClock()
      const store = new TestStore({ clock })
      const locksmith = version.open({ store })
      const first = await locksmith.acquire('job')
      const next = locksmith.acquire('job')
      await clock.advance(10)
      await first.release()
      const lock = await next
      await store.disconnect()
      await clock.advance(6_000)
      onTestFinished(() => store.reconnect())
      return lock
    }
    expect((await handOffBeforeOutage(before)).state).toBe('held')
    const lock = await handOffBeforeOutage(after)
    expect(lock.state).toBe('unknown')
    expect(new Function('lock', `return ${check}`)(lock)).toBe(true)
  })

  testRow('Assert the order in which callbacks', async () => {
    const getOrder = async (version: Version) => {
      const { FakeClock, TestStore } = version.load('/testing')
      const clock = new FakeClock()
      const locksmith = version.open({ store: new TestStore({ clock }) })
      const { read, write } = locksmith.readWriteLock('a')
      const [b, c] = [locksmith.mutex('b'), locksmith.mutex('c')]
      const order: string[] = []
      const calls = [b, write, c, read, b, b, read].map((lock, index) => lock.using(async () => void order.push(`${lock.name}${index}`)))
      await Promise.all([...calls, clock.advance(100)])
      return order
    }
    const [oldOrder, newOrder] = [await getOrder(before), await getOrder(after)]
    expect(newOrder).not.toEqual(oldOrder)
    const byLock = (order: string[]) => ['a', 'b', 'c'].map((name) => order.filter((call) => call.startsWith(name)))
    expect(byLock(newOrder)).toEqual(byLock(oldOrder))
  })

  testRow('Use one name for rate limiters', async () => {
    const call = (version: Version, name: string, windowMs: number) => {
      const limiter = version.load('/rate-limit').createRateLimiter(version.open({ url: redis.url }), name, { maxCalls: 1, windowMs })
      return limiter.tryUsing(() => {})
    }
    await call(before, 'api', 86_400_000)
    expect(await call(before, 'api', 1_000)).toMatchObject({ ran: false })
    await expect(call(after, 'api', 1_000)).rejects.toMatchObject({ code: 'LOCK_CONFLICT' })
    expect(await call(after, 'api:second', 1_000)).toMatchObject({ ran: true })
  })
})

describe('lock files', () => {
  function createFile(): string {
    const file = join(fs.realpathSync(createTempDir()), 'data')
    fs.writeFileSync(file, '')
    return file
  }

  testRow('Release a lock file after', async (option) => {
    const releaseLost = async (version: Version, options = {}) => {
      const file = createFile()
      const release = await version.load('/lockfile').lock(file, options)
      fs.utimesSync(`${file}.lock`, 1, 1)
      await release()
    }
    await releaseLost(before)
    await expect(releaseLost(after)).rejects.toMatchObject({ code: 'ECOMPROMISED' })
    await releaseLost(after, toOptions(option))
  })

  testRow('Run long synchronous code after', async (option) => {
    const file = createFile()
    fs.chmodSync(join(file, '..'), 0o1777)
    const interrupt = (version: Version, options = {}) =>
      version.run(
        `require('node:module').createRequire(${JSON.stringify(version.entry)})('halocksmith/lockfile')
          .lockSync(${JSON.stringify(file)}, ${JSON.stringify(options)})
        process.kill(process.pid, 'SIGTERM')
        require('node:fs').writeSync(1, 'continued')`,
        [],
      )
    expect(await interrupt(after)).toBe('continued')
    expect(await interrupt(before)).toBe('')
    expect(await interrupt(after, { [option]: `${createFile()}.lock` })).toBe('')
  })

  testRow("Set a lock file's `stale`", async (_, command) => {
    const file = createFile()
    const options = { stale: 1e12, fs: { ...fs, statfsSync: () => ({ type: 0xef53 }) } }
    const [released, current] = [before.load('/lockfile'), after.load('/lockfile')]

    // Leaves the claim of a holder with another boot ID, from before this boot.
    const release = released.lockSync(file, options)
    const claimPath = join(`${file}.lock.owner`, fs.readdirSync(`${file}.lock.owner`)[0] as string)
    const claim = JSON.parse(fs.readFileSync(claimPath, 'utf8'))
    release()
    fs.mkdirSync(`${file}.lock.owner`)
    fs.writeFileSync(claimPath, `${JSON.stringify({ ...claim, handle: undefined, scope: claim.scope.replace(/ \S+/, ' earlier') })}\n`)
    fs.utimesSync(claimPath, 0, Math.floor(Date.now() / 1_000 - uptime()) - 60)

    expect([released.checkSync(file, options), current.checkSync(file, options)]).toEqual([false, true])
    execFileSync('sh', ['-c', command.replaceAll('FILE', file)])
    expect(current.checkSync(file, options)).toBe(false)
  })
})

test('each row has a test', () => {
  expect(rows.length).toBeGreaterThan(14)
  expect(rows.filter(({ who }) => !testedRows.has(who))).toEqual([])
})
