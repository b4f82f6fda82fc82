import { chmodSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { findRedisServer } from '../../../scripts/servers/find-redis.mjs'
import { provideRedis } from '../../support/global-setup.js'
import { unpackRedis } from '../../support/servers/unpack-redis.mjs'

/** The only directory on PATH. It contains stub programs, shell scripts that log their arguments to the file `calls`. */
let bin: string
let cacheDir: string

const calls = () => (existsSync(join(bin, 'calls')) ? readFileSync(join(bin, 'calls'), 'utf8').trim().split('\n') : [])

function stubProgram(name: string, script: string): void {
  const preamble = 'BIN=${0%/*}; PATH=/usr/bin:/bin'
  writeFileSync(join(bin, name), `#!/bin/sh\n${preamble}\necho "${name} $*" >> "$BIN/calls"\n${script}\n`)
  chmodSync(join(bin, name), 0o755)
}

const stubServer = (name: string, version: string) => stubProgram(name, `echo "${name} v=${version} sha=0"`)

beforeEach(() => {
  const rootDir = mkdtempSync(join(tmpdir(), 'halocksmith-machine-'))
  bin = join(rootDir, 'bin')
  cacheDir = join(rootDir, 'cache')
  mkdirSync(bin)
  vi.stubEnv('PATH', bin)
  onTestFinished(() => {
    vi.unstubAllEnvs()
    rmSync(rootDir, { recursive: true })
  })
})

describe('findRedisServer()', () => {
  test('prefers redis-server to valkey-server', async () => {
    stubServer('redis-server', '7.0.15')
    stubServer('valkey-server', '8.1.0')
    await expect(findRedisServer()).resolves.toEqual({ path: join(bin, 'redis-server'), version: 'redis-server 7.0.15' })
  })

  test('falls back to valkey-server if redis-server fails to run', async () => {
    stubProgram('redis-server', 'exit 127')
    stubServer('valkey-server', '8.1.0')
    await expect(findRedisServer()).resolves.toEqual({ path: join(bin, 'valkey-server'), version: 'valkey-server 8.1.0' })
  })

  test('explains how to install a server, and installs nothing, if none is on PATH', async () => {
    stubProgram('apt-get', '')
    await expect(findRedisServer()).resolves.toEqual({ path: null, reason: expect.stringMatching(/not found on PATH. Install a package/) })
    expect(calls()).toEqual([])
  })
})

describe('provideRedis()', () => {
  beforeEach(() => {
    stubProgram(
      'apt-get',
      `shift 2
      case "$1" in
        --simulate) printf 'Inst liblzf1 (3.6)\\nInst adduser (3.1)\\nConf liblzf1 (3.6)\\n' ;;
        download) shift; for name; do touch "$name.deb"; done ;;
      esac`,
    )
    // The unpacked server runs only if the unpacked library is on its library path.
    stubProgram(
      'dpkg',
      `mkdir -p "$3/usr/bin"
      case "$2" in
        redis-server.deb) printf '#!/bin/sh\\n[ -e "\${LD_LIBRARY_PATH%%%%:*}/lzf" ] && echo v=7.7.7' > "$3/usr/bin/redis-server"; chmod 755 "$3"/usr/bin/* ;;
        liblzf1.deb) mkdir -p "$3/usr/lib/x86_64-linux-gnu"; touch "$3/usr/lib/x86_64-linux-gnu/lzf" ;;
      esac`,
    )
  })

  test('unpacks the packages and missing libraries once, without installing them', async () => {
    await expect(provideRedis(cacheDir)).resolves.toMatchObject({ version: 'redis-server 7.7.7' })
    await unpackRedis(cacheDir)
    expect(calls().filter((call) => call.startsWith('apt-get'))).toEqual([
      'apt-get -c apt.conf update',
      'apt-get -c apt.conf --simulate --no-install-recommends install redis-tools',
      'apt-get -c apt.conf download redis-server redis-tools liblzf1',
    ])
  })

  test('can unpack twice concurrently', async () => {
    const [first, second] = await Promise.all([unpackRedis(cacheDir), unpackRedis(cacheDir)])
    expect(first).toBe(second)
    expect(readdirSync(cacheDir)).toEqual(['redis'])
  })

  test.each([
    ['apt-get', `echo 'E: Unable to locate package' >&2; exit 100`, /Install a package.* failed: apt-get: E: Unable to locate package$/],
    ['dpkg', 'mkdir -p "$3"', /Install a package.* failed: .*redis-server --version$/],
  ])('reports the cause and caches nothing if %s yields no server', async (name, script, reason) => {
    stubProgram(name, script)
    await expect(provideRedis(cacheDir)).resolves.toEqual({ path: null, reason: expect.stringMatching(reason) })
    expect(readdirSync(cacheDir)).toEqual([])
  })

  test('only explains how to install a server on a system without apt', async () => {
    rmSync(join(bin, 'apt-get'))
    expect(await provideRedis(cacheDir)).toEqual(await findRedisServer())
  })

  test('times out if unpacking hangs', async () => {
    stubProgram('apt-get', 'exec sleep 600')
    await expect(unpackRedis(cacheDir, 100)).rejects.toThrow('apt-get: timed out')
  })
})
