// @ts-check
/**
 * Makes what is kept of a released version: its packed runtime, and a record of what it writes, says and answers. Needs the commit in this clone, and
 * the project's packages.
 *
 *   node test/released/make.mjs <commit>
 */

import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BareRedis } from '../../scripts/bare-redis.mjs'
import { startRedis } from '../../scripts/redis-server.mjs'
import { startReplicaSet } from '../support/servers/redis-replicas.mjs'
import { carryOutAll, SCENARIOS } from './operations.mjs'
import { pack, unpack } from './package.mjs'
import { locksAsOfV2, locksOf, promoterChannelOf, votersOf } from './programs.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))
const git = (/** @type {string[]} */ ...args) => execFileSync('git', args, { cwd: root, maxBuffer: 2 ** 28 })

async function startServer() {
  const server = await startRedis()
  const [redis, ears] = await Promise.all([1, 2].map(() => BareRedis.connect({ port: server.port })))
  return { redis: /** @type {BareRedis} */ (redis), ears: /** @type {BareRedis} */ (ears), port: server.port }
}

/**
 * @param {string} entry the module of an unpacked version
 */
async function record(entry) {
  const version = await import(entry)
  const { scriptFor } = createRequire(entry)('./store/redis/script.js')
  const servers = await Promise.all([1, 2, 3].map(startServer))
  const [server] = /** @type {[Awaited<ReturnType<typeof startServer>>]} */ (/** @type {unknown} */ (servers))
  /** @type {Record<string, import('./operations.mjs').Step[]>} */
  const operations = {}
  for (const [name, scenario] of Object.entries(SCENARIOS)) operations[name] = await carryOutAll(server, scriptFor, scenario)
  await server.redis.command('FLUSHALL')
  const programs = await locksOf(version, server)
  await server.redis.command('FLUSHALL')
  const v2 = await locksAsOfV2(version, server)
  await server.redis.command('FLUSHALL')
  const voters = await votersOf(version, servers)
  const promoterChannel = await promoterChannelOf(version, await startReplicaSet())
  return { operations, programs, v2, voters, promoterChannel }
}

const [, , given = 'HEAD'] = process.argv
const commit = git('rev-parse', '--short=7', given).toString().trim()
const folder = mkdtempSync(join(tmpdir(), 'halocksmith-released-'))
try {
  execFileSync('tar', ['x', '-C', folder], { input: git('archive', commit) })
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
  execFileSync(process.execPath, ['scripts/build.mjs'], { cwd: folder, stdio: 'inherit' })
  const packed = pack(folder)
  const recorded = await record(unpack(packed, folder))
  writeFileSync(new URL(`${commit}.package.br`, import.meta.url), packed)
  const path = fileURLToPath(new URL(`${commit}.json`, import.meta.url))
  writeFileSync(path, JSON.stringify(recorded))
  execFileSync('npx', ['biome', 'format', '--write', path], { cwd: root, stdio: 'inherit' })
  console.log(`${commit}: ${packed.length} bytes packed`)
} finally {
  rmSync(folder, { recursive: true })
}
// The servers end with this process.
process.exit()
