/** A command never guesses its store. Each test follows the advice of a refusal, and expects it to find the lock of a holder. */

import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { useLocksmiths } from '../support/locksmiths.js'
import { type CliResult, useCli } from '../support/processes/cli.js'
import { unpackRelease, V3_5_3 } from '../support/released.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { useReplicaSet } from '../support/servers/replicas.js'
import { PATIENT_COMPLETION } from './patient-completion.js'

type Env = Record<string, string>

const PASSWORD = 'not-for-logs'
const BUSY = { code: 1, out: '', err: expect.stringContaining('is busy') }

const redis = useRedis()
const createLocksmith = useLocksmiths(redis)
const cli = useCli(redis)

/** Starts a line of bash whose only product variables are those of `env`. */
function start(line: string, env: Env = {}) {
  const reset = env.HALOCKSMITH_URL === undefined ? 'unset HALOCKSMITH_URL' : ''
  return cli.shell(`${reset}\n${line}`, { env })
}

const runJob = (flags: string, env?: Env): Promise<CliResult> => start(`halocksmith run -n ${flags} job -- echo ran`, env).exited

async function holdWithRelease(flags: string, env: Env): Promise<void> {
  const program = `"${process.execPath}" "${join(unpackRelease(V3_5_3), '../cli/main.js')}"`
  await start(`exec ${program} run ${flags} job -c 'echo ready; exec sleep 100'`, env).waitForOutput(/ready/)
}

/** Expects the job to be refused, and resolves to the part of the message that matches. */
async function getAdvice(flags: string, env: Env, pattern: RegExp): Promise<string> {
  const { code, out, err } = await runJob(flags, env)
  expect({ code, out, err }).toEqual({ code: 64, out: '', err: expect.stringMatching(pattern) })
  expect(err).not.toContain(PASSWORD)
  return pattern.exec(err)![0]
}

const LAST_FLAG = /(?<=pass )--[a-z]+ \S+$/m
const VARIABLE_FLAG = /(?<=pass )--[a-z]+ "\$HALOCKSMITH_\w+"/

describe('without a store', () => {
  const COMMANDS = [
    'run x -- echo ran',
    'hold x',
    'ls',
    'show x',
    'top',
    'dashboard',
    'release --yes x',
    'reset --yes x',
    'forget x',
    'doctor',
  ]

  test.each(COMMANDS)('%s exits with 64, and does not use REDIS_URL', async (command) => {
    const result = await start(`halocksmith ${command}; exit $?`, { REDIS_URL: redis.url }).exited
    expect(result).toMatchObject({ code: 64, out: '', err: expect.stringMatching(/^halocksmith: no store is selected.*\n$/) })
  })

  test.each(['--help', 'help run', 'run --help', '--version', 'completion bash'])('%s works', async (command) => {
    expect(await start(`halocksmith ${command}`).exited).toMatchObject({ code: 0, out: expect.stringMatching(/./), err: '' })
  })

  test('completion is silent, unless the typed line names a store', async () => {
    await using _ = await createLocksmith().acquire('job')
    const complete = (flags: string) =>
      start(`printf '%s\\0' halocksmith show ${flags} '' | halocksmith __names fish`, PATIENT_COMPLETION).exited
    expect(await complete('')).toMatchObject({ code: 0, out: '', err: '' })
    expect(await complete(`--url ${redis.url}`)).toMatchObject({ code: 0, out: 'job\0', err: '' })
  })

  test('the advice keeps the locks of 3.5.3 at REDIS_URL', async () => {
    // A user without a password accepts any.
    const env = { REDIS_URL: `redis://default:${PASSWORD}@127.0.0.1:${redis.port}/3` }
    await holdWithRelease('', env)
    expect(await runJob(await getAdvice('', env, LAST_FLAG), env)).toMatchObject(BUSY)
  })

  test('the advice names the local Redis if REDIS_URL is not set', async () => {
    const flag = await getAdvice('', {}, LAST_FLAG)
    expect(flag).toBe('--url localhost:6379')

    await using _ = await createLocksmith().acquire('job')
    // The default port may belong to a server of the developer.
    expect(await runJob(flag.replace('6379', String(redis.port)))).toMatchObject(BUSY)
  })

  test('the advice uses HALOCKSMITH_NODES', async () => {
    const env = { HALOCKSMITH_NODES: `127.0.0.1:${redis.port}` }
    await using _ = await createLocksmith().acquire('job')
    expect(await runJob(await getAdvice('', env, VARIABLE_FLAG), env)).toMatchObject(BUSY)
  })
})

describe('with HALOCKSMITH_PREFIX', () => {
  const getEnv = () => ({ HALOCKSMITH_URL: redis.url, HALOCKSMITH_PREFIX: 'shop:' })

  test('one flag keeps the locks of 3.5.3', async () => {
    await holdWithRelease('', getEnv())
    expect(await runJob(await getAdvice('', getEnv(), LAST_FLAG), getEnv())).toMatchObject(BUSY)
  })

  test('the other flag uses the variable', async () => {
    await using _ = await createLocksmith({ prefix: 'shop:' }).acquire('job')
    expect(await runJob(await getAdvice('', getEnv(), VARIABLE_FLAG), getEnv())).toMatchObject(BUSY)
  })
})

describe('with HALOCKSMITH_TABLE', () => {
  const postgres = usePostgres()
  const createEnv = async () => ({ HALOCKSMITH_URL: (await postgres.createDatabase()).url(), HALOCKSMITH_TABLE: 'locks' })

  test('one flag keeps the locks of 3.5.3', async () => {
    const env = await createEnv()
    await holdWithRelease('', env)
    expect(await runJob(await getAdvice('', env, LAST_FLAG), env)).toMatchObject(BUSY)
  })

  test('the other flag uses the variable', async () => {
    const env = await createEnv()
    await using _ = await createLocksmith({ url: env.HALOCKSMITH_URL, postgres: { table: 'locks' } }).acquire('job')
    expect(await runJob(await getAdvice('', env, VARIABLE_FLAG), env)).toMatchObject(BUSY)
  })
})

describe('with --sentinels', () => {
  const servers = useReplicaSet({ replicas: 1, sentinels: 1 })

  test('the advice keeps the locks of 3.5.3 in the database of REDIS_URL', async () => {
    const flags = `--sentinels ${servers.set.sentinelAddresses.join()}`
    const env = { REDIS_URL: `redis://${servers.set.addresses[0]}/3` }
    await holdWithRelease(flags, env)
    const assignment = await getAdvice(flags, env, /HALOCKSMITH_URL=.*/)
    expect(await start(`${assignment} halocksmith run -n ${flags} job -- echo ran`, env).exited).toMatchObject(BUSY)
  })
})
