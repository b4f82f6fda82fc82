import { chmodSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { findRedisServer } from '../../../scripts/find-redis.mjs'
import { provideRedis } from '../../support/global-setup.js'
import { unpackRedis } from '../../support/servers/unpack-redis.mjs'

/** A machine made of shell scripts: these are all the programs on its PATH. Whatever they are called with is in `calls`. */
let bin: string
let cacheFolder: string

const calls = () => (existsSync(join(bin, 'calls')) ? readFileSync(join(bin, 'calls'), 'utf8').trim().split('\n') : [])

function program(name: string, script: string): void {
  const own = 'BIN=${0%/*}; PATH=/usr/bin:/bin'
  writeFileSync(join(bin, name), `#!/bin/sh\n${own}\necho "${name} $*" >> "$BIN/calls"\n${script}\n`)
  chmodSync(join(bin, name), 0o755)
}

const server = (name: string, version: string) => program(name, `echo "${name} v=${version} sha=0"`)

beforeEach(() => {
  const machine = mkdtempSync(join(tmpdir(), 'halocksmith-machine-'))
  bin = join(machine, 'bin')
  cacheFolder = join(machine, 'cache')
  mkdirSync(bin)
  vi.stubEnv('PATH', bin)
  onTestFinished(() => {
    vi.unstubAllEnvs()
    rmSync(machine, { recursive: true })
  })
})

describe('on PATH', () => {
  test('redis-server is preferred to valkey-server', async () => {
    server('redis-server', '7.0.15')
    server('valkey-server', '8.1.0')
    await expect(findRedisServer()).resolves.toEqual({ path: join(bin, 'redis-server'), version: 'redis-server 7.0.15' })
  })

  test('valkey-server will do, also when redis-server does not run', async () => {
    program('redis-server', 'exit 127')
    server('valkey-server', '8.1.0')
    await expect(findRedisServer()).resolves.toEqual({ path: join(bin, 'valkey-server'), version: 'valkey-server 8.1.0' })
  })

  test('when there is none, the reason says what to do, and nothing is installed', async () => {
    program('apt-get', '')
    await expect(findRedisServer()).resolves.toEqual({ path: null, reason: expect.stringMatching(/no redis-server .* Install one/) })
    expect(calls()).toEqual([])
  })
})

describe('for the tests', () => {
  beforeEach(() => {
    program(
      'apt-get',
      `shift 2
      case "$1" in
        --simulate) printf 'Inst liblzf1 (3.6)\\nInst adduser (3.1)\\nConf liblzf1 (3.6)\\n' ;;
        download) shift; for name; do touch "$name.deb"; done ;;
      esac`,
    )
    // The unpacked server runs only if it is given the unpacked library.
    program(
      'dpkg',
      `mkdir -p "$3/usr/bin"
      case "$2" in
        redis-server.deb) printf '#!/bin/sh\\n[ -e "\${LD_LIBRARY_PATH%%%%:*}/lzf" ] && echo v=7.7.7' > "$3/usr/bin/redis-server"; chmod 755 "$3"/usr/bin/* ;;
        liblzf1.deb) mkdir -p "$3/usr/lib/x86_64-linux-gnu"; touch "$3/usr/lib/x86_64-linux-gnu/lzf" ;;
      esac`,
    )
  })

  test('packages are unpacked once, with missing libraries, and not installed', async () => {
    await expect(provideRedis(cacheFolder)).resolves.toMatchObject({ version: 'redis-server 7.7.7' })
    await unpackRedis(cacheFolder)
    expect(calls().filter((call) => call.startsWith('apt-get'))).toEqual([
      'apt-get -c apt.conf update',
      'apt-get -c apt.conf --simulate --no-install-recommends install redis-tools',
      'apt-get -c apt.conf download redis-server redis-tools liblzf1',
    ])
  })

  test('two processes at once do not disturb each other', async () => {
    const [one, other] = await Promise.all([unpackRedis(cacheFolder), unpackRedis(cacheFolder)])
    expect(one).toBe(other)
    expect(readdirSync(cacheFolder)).toEqual(['redis'])
  })

  test.each([
    ['apt-get', `echo 'E: Unable to locate package' >&2; exit 100`, /Install one.* failed: apt-get: E: Unable to locate package$/],
    ['dpkg', 'mkdir -p "$3"', /Install one.* failed: .*redis-server --version$/],
  ])('if %s yields no server, the reason says so and nothing is cached', async (name, script, reason) => {
    program(name, script)
    await expect(provideRedis(cacheFolder)).resolves.toEqual({ path: null, reason: expect.stringMatching(reason) })
    expect(readdirSync(cacheFolder)).toEqual([])
  })

  test('unpacking has a deadline', async () => {
    program('apt-get', 'exec sleep 600')
    await expect(unpackRedis(cacheFolder, 100)).rejects.toThrow('apt-get: timed out')
  })
})
