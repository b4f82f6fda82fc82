import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, describe, inject, type TestContext, test } from 'vitest'
import { getRuntimeCommand, RUNTIMES } from './command.js'
import type { Runtime } from './install-runtimes.js'
import { createProject } from './project.js'
import { Remote, WAIT_MS } from './remote.js'
import { run } from './run.js'

// Processes of different users that share one lock directory. The users exist only as numeric IDs, and have the umask 077.

interface User {
  readonly uid: number
  readonly groups: readonly number[]
  readonly runtime?: Runtime
  readonly flags?: readonly string[]
}

const GROUP = 53_000
const ROOT: User = { uid: 0, groups: [] }
const [ALICE, BOB]: [User, User] = [
  { uid: 52_001, groups: [GROUP] },
  { uid: 52_002, groups: [GROUP], runtime: 'Node.js 24' },
]
/** Not in the group. */
const SERVICE: User = { uid: 52_003, groups: [] }
const OUTSIDER: User = { uid: 52_004, groups: [] }

const isRoot = process.getuid?.() === 0
const PROTECTION = '/proc/sys/fs/protected_regular'
let home: string

beforeAll(async () => {
  if (!isRoot) return
  // Other users cannot read the directories in which the package and the runtimes are installed.
  home = mkdtempSync(join(tmpdir(), 'halocksmith-users-'))
  await run(home, 'cp', '-RL', await createProject(inject('app'), ['@photostructure/sqlite']), 'app')
  await run(home, 'cp', '-RL', fileURLToPath(new URL('../../node_modules/node-gyp-build', import.meta.url)), 'app/node_modules')
  await run(home, 'chmod', '-R', 'a+rX', '.')
  for (const runtime of RUNTIMES) {
    const installation = join(inject('runtimes')[runtime], '../..')
    await run(home, 'cp', '-al', installation, runtime).catch(() => run(home, 'cp', '-aT', installation, runtime))
  }
})
afterAll(() => home && rmSync(home, { recursive: true }))
beforeEach(({ skip }) => skip(!isRoot || process.platform !== 'linux', 'not applicable: needs root on Linux'))

function createDirectory(mode: number, uid = 0, gid = uid): string {
  // A shell changes this name unless it is quoted. A name that looks like a variable would get a warning.
  const dir = mkdtempSync(join(home, `it's $(:) dir `))
  chownSync(dir, uid, gid)
  chmodSync(dir, mode)
  return dir
}

function getCommand({ uid, groups, runtime = 'Node.js 20', flags: extraFlags = [] }: User): [string, ...string[]] {
  const [original, ...flags] = getRuntimeCommand(runtime, true)
  const program = join(home, runtime, relative(join(original, '../..'), original))
  const env = ['env', 'OPENSSL_CONF=/dev/null', `DENO_DIR=${createDirectory(0o777)}`]
  const ids = [`--reuid=${uid}`, `--regid=${uid}`, `--groups=${[uid, ...groups]}`]
  return ['sh', '-c', 'umask 077; exec "$@"', 'sh', ...env, 'setpriv', ...ids, program, ...flags, ...extraFlags]
}

function start(user: User, dir: string, { onTestFinished }: TestContext): Remote {
  const remote = new Remote(join(home, 'app'), getCommand(user), { url: `file:${dir}` })
  onTestFinished(() => remote.kill())
  return remote
}

/** Each user in turn excludes the other, hands the lock off, and is replaced after being killed. */
async function expectSharing(first: Remote, second: Remote, { expect }: TestContext): Promise<void> {
  await first.call('acquire', 'k', { waitMs: WAIT_MS })
  expect(await second.call('tryAcquire', 'k')).toBeNull()
  await Promise.all([second.call('acquire', 'k', { waitMs: WAIT_MS }), first.call('release', 'k')])
  expect(await first.call('tryAcquire', 'k')).toBeNull()
  await second.kill()
  expect(await first.call('tryAcquire', 'k')).not.toBeNull()
  expect(await first.end()).toEqual({ code: 0, stderr: '' })
}

/** Expects an error that names `path` and leaves the directory unchanged, and runs the command in that error. */
async function rejectAndFix(remote: Remote, dir: string, path: string, { expect }: TestContext): Promise<string> {
  const list = () => (existsSync(dir) ? readdirSync(dir) : undefined)
  const before = list()
  const message: string = await remote.call('tryAcquire', 'other').then(String, (error) => error.message)
  expect(message).toContain('LOCK_UNAVAILABLE')
  expect(message).toContain(` ${path} `)
  expect(list()).toEqual(before)
  await runRemedy(message)
  return message
}

const runRemedy = (text: string): Promise<string> => run(home, 'sh', '-c', /run as root: (.*)/.exec(text)?.[1] ?? 'exit 1')

function withAcl(dir: string, entries: string, { skip }: TestContext): string {
  try {
    execFileSync('setfacl', ['-m', entries, dir], { stdio: 'pipe' })
  } catch (error) {
    skip(`${(error as NodeJS.ErrnoException).code === 'ENOENT' ? '' : 'not applicable: '}needs setfacl and a file system with ACLs`)
  }
  return dir
}

describe.concurrent('two users share', () => {
  const ACL = `u:${SERVICE.uid}:rwx,u:${OUTSIDER.uid}:rwx,d:u:${SERVICE.uid}:rwx,d:u:${OUTSIDER.uid}:rwx`
  const CASES: [string, User, User, (context: TestContext) => string][] = [
    ['a group directory', ALICE, BOB, () => createDirectory(0o775, 0, GROUP)],
    [
      'a group directory, on Bun and Deno',
      { ...ALICE, runtime: 'Bun' },
      { ...BOB, runtime: 'Deno' },
      () => createDirectory(0o770, 0, GROUP),
    ],
    ['a group directory with the setgid bit', BOB, ALICE, () => createDirectory(0o2770, 0, GROUP)],
    ['a directory whose owner is not in its group: owner first', SERVICE, ALICE, () => createDirectory(0o770, SERVICE.uid, GROUP)],
    ['a directory whose owner is not in its group: member first', ALICE, SERVICE, () => createDirectory(0o770, SERVICE.uid, GROUP)],
    ["a service's directory: root first", ROOT, SERVICE, () => createDirectory(0o700, SERVICE.uid)],
    ["a directory that root creates in a service's", ROOT, SERVICE, () => join(createDirectory(0o755, SERVICE.uid), 'run/locks')],
    ["a directory that one of them creates in the group's", ALICE, BOB, () => join(createDirectory(0o775, 0, GROUP), 'locks')],
    ['a directory with a default ACL', SERVICE, OUTSIDER, (context) => withAcl(createDirectory(0o700), ACL, context)],
  ]

  test.for(CASES)('%s', async ([, first, second, create], context) => {
    const dir = create(context)
    await expectSharing(start(first, dir, context), start(second, dir, context), context)
  })

  test('a sticky directory, or the error says how to, depending on fs.protected_regular', async (context) => {
    const dir = createDirectory(0o1777)
    const [first, second] = [start(SERVICE, dir, context), start(OUTSIDER, dir, context)]
    await first.call('acquire', 'first')
    if (Number(readFileSync(PROTECTION, 'utf8')) > 0) await rejectAndFix(second, dir, join(dir, 'locks.db'), context)
    await expectSharing(first, second, context)
  })

  test('a directory that was opened up later, once its owner has used it again', async (context) => {
    const dir = createDirectory(0o700, ALICE.uid)
    const killed = start(ALICE, dir, context)
    await killed.call('acquire', 'k')
    await killed.kill()
    chownSync(dir, ALICE.uid, GROUP)
    chmodSync(dir, 0o775)
    await expectSharing(start(ALICE, dir, context), start(BOB, dir, context), context)
  })

  test('a group directory that both keep opening and closing', async ({ expect }) => {
    const dir = createDirectory(0o775, 0, GROUP)
    const program = `for (let i = 0; i < 100; i++) {
      const locksmith = (await import('halocksmith')).createLocksmith({ url: process.argv[1] })
      await locksmith.using('k', () => {})
      await locksmith.close()
    }`
    const cycle = (user: User) => run(join(home, 'app'), ...getCommand(user), '--input-type=module', '-e', program, `file:${dir}/locks`)
    expect(await Promise.all([ALICE, BOB, { ...BOB, uid: 52_005 }].map(cycle))).toEqual(['', '', ''])
  })
})

describe.concurrent('the command in the error gives access to', () => {
  /** The first user takes a lock in a directory of its own, which is then changed. */
  const CASES: [string, User, User, [mode: number, uid: number, gid: number], string][] = [
    ['a directory that was opened to a group', ALICE, BOB, [0o770, ALICE.uid, GROUP], 'locks.db'],
    ['a directory that was opened to everyone', SERVICE, OUTSIDER, [0o777, 0, 0], 'locks.db'],
    ['a directory that root has given to a service', ROOT, SERVICE, [0o755, SERVICE.uid, 0], 'locks.db'],
    ["a directory's owner who is not in its group", ALICE, SERVICE, [0o775, SERVICE.uid, GROUP], 'locks.db'],
    ["root's directory", ROOT, SERVICE, [0o755, 0, 0], ''],
    ["another user's private directory", SERVICE, OUTSIDER, [0o700, SERVICE.uid, SERVICE.uid], ''],
    ["another group's directory", ALICE, OUTSIDER, [0o770, ALICE.uid, GROUP], ''],
  ]

  test.for(CASES)('%s', async ([title, owner, other, [mode, uid, gid], file], context) => {
    const dir = createDirectory(0o700, owner.uid)
    if (title.includes('another group')) withAcl(dir, 'u::rwx', context)
    const [first, second] = [start(owner, dir, context), start(other, dir, context)]
    await first.call('acquire', 'first')
    chownSync(dir, uid, gid)
    chmodSync(dir, mode)
    await rejectAndFix(second, dir, join(dir, file), context)
    await expectSharing(first, second, context)
    // The fix must outlast the journal files, which are now created by the other user.
    await expectSharing(start(other, dir, context), start(owner, dir, context), context)
  })

  test('a sticky directory under fs.protected_regular, which root needs no command for', async (context) => {
    // The setting applies to the whole machine, so only its value is simulated.
    const stub = `import fs from 'node:fs'; const read = fs.readFileSync
      fs.readFileSync = (path, ...rest) => (path === '${PROTECTION}' ? '2' : read(path, ...rest))`
    const flags = ['--import', `data:text/javascript,${encodeURIComponent(stub)}`]
    const dir = createDirectory(0o1770, 0, GROUP)
    const [first, second] = [start({ ...ALICE, flags }, dir, context), start({ ...BOB, flags }, dir, context)]
    await first.call('acquire', 'first')
    context.expect(await rejectAndFix(second, dir, join(dir, 'locks.db'), context)).toContain('fs.protected_regular')
    await expectSharing(first, second, context)
    chmodSync(dir, 0o1770)
    context.expect(await start({ ...ROOT, flags }, dir, context).call('tryAcquire', 'k')).not.toBeNull()
    context.expect(statSync(join(dir, 'locks.db')).uid).toBe(0)
  })

  test.for(['755', '700'])('a missing directory in a parent with mode %s', async (mode, context) => {
    const parent = createDirectory(Number.parseInt(mode, 8))
    const remote = start(SERVICE, join(parent, 'app/locks'), context)
    await rejectAndFix(remote, parent, parent, context)
    context.expect(await remote.call('tryAcquire', 'k')).not.toBeNull()
  })

  test('a subdirectory, if the directory has other uses', async (context) => {
    const dir = createDirectory(0o755)
    writeFileSync(join(dir, 'data'), '')
    context.expect(await rejectAndFix(start(SERVICE, dir, context), dir, dir, context)).toContain(`Use ${dir}/.locks in all processes`)
    context.expect(await start(SERVICE, join(dir, '.locks'), context).call('tryAcquire', 'k')).not.toBeNull()
  })

  test("another user's database and liveness file, as reported by doctor", async (context) => {
    const dir = join(createDirectory(0o755), 'locks')
    mkdirSync(dir)
    await start(ROOT, dir, context).call('acquire', 'k')
    chmodSync(dir, 0o777)
    const doctor = async (): Promise<{ level: string; what: string; remedy: string }[]> => {
      const args = ['node_modules/halocksmith/dist/cli/main.js', 'doctor', '--json', '--url', `file:${dir}`]
      const output = await run(join(home, 'app'), 'sh', '-c', '"$@" || true', 'sh', ...getCommand(SERVICE), ...args)
      return JSON.parse(output).filter(({ what }: { what: string }) => what.includes('permission'))
    }
    context.expect(await doctor()).toMatchObject([{ level: 'problem', what: context.expect.stringMatching(/locks\.db .*run as root/) }])
    await run(dir, 'sh', '-c', 'chmod a+rw locks.db*')
    const findings = await doctor()
    context.expect(findings).toMatchObject([{ level: 'warning', what: context.expect.stringMatching(/\.(life|sock) /) }])
    await runRemedy(findings[0]!.remedy)
    context.expect(await doctor()).toEqual([])
  })
})
