// @ts-check
/**
 * Creates the fixtures of a new release: its packed package, and a recording of its Redis data, replies and Pub/Sub messages. Requires
 * the commit in this clone, and `npm ci`.
 *
 *   node test/released/make.mjs <commit>
 */

import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { build } from 'rolldown'
import { BareRedis } from '../../scripts/servers/bare-redis.mjs'
import { startRedis } from '../../scripts/servers/redis-server.mjs'
import { startReplicaSet } from '../support/servers/redis-replicas.mjs'
import { runScenario, SCENARIOS } from './operations.mjs'
import { pack, unpack } from './package.mjs'
import { recordLocks, recordPromoterChannel, recordV2Locks, recordVoters } from './programs.mjs'

const root = fileURLToPath(new URL('../..', import.meta.url))
const git = (/** @type {string[]} */ ...args) => execFileSync('git', args, { cwd: root, maxBuffer: 2 ** 28 })

async function startServer() {
  const server = await startRedis()
  const [redis, subscriber] = await Promise.all([1, 2].map(() => BareRedis.connect({ port: server.port })))
  return { redis: /** @type {BareRedis} */ (redis), subscriber: /** @type {BareRedis} */ (subscriber), port: server.port }
}

/**
 * @param {string} entry the entry point of an unpacked version
 * @param {string} checkoutDir its built checkout
 */
async function record(entry, checkoutDir) {
  const version = await import(entry)
  // The package is bundled and does not export its scripts.
  const file = join(checkoutDir, 'script.mjs')
  await build({ input: join(checkoutDir, 'src/store/redis/script.ts'), platform: 'node', output: { file } })
  const { scriptFor } = await import(file)
  const servers = await Promise.all([1, 2, 3].map(startServer))
  const [server] = /** @type {[Awaited<ReturnType<typeof startServer>>]} */ (/** @type {unknown} */ (servers))
  /** @type {Record<string, import('./operations.mjs').Step[]>} */
  const operations = {}
  for (const [name, scenario] of Object.entries(SCENARIOS)) operations[name] = await runScenario(server, scriptFor, scenario)
  await server.redis.command('FLUSHALL')
  const programs = await recordLocks(version, server)
  await server.redis.command('FLUSHALL')
  const v2 = await recordV2Locks(version, server)
  await server.redis.command('FLUSHALL')
  const voters = await recordVoters(version, servers)
  const promoterChannel = await recordPromoterChannel(version, await startReplicaSet())
  return { operations, programs, v2, voters, promoterChannel }
}

const [, , revision = 'HEAD'] = process.argv
const commit = git('rev-parse', '--short=7', revision).toString().trim()
const dir = mkdtempSync(join(tmpdir(), 'halocksmith-released-'))
try {
  execFileSync('tar', ['x', '-C', dir], { input: git('archive', commit) })
  symlinkSync(join(root, 'node_modules'), join(dir, 'node_modules'))
  execFileSync(process.execPath, ['scripts/build.mjs'], { cwd: dir, stdio: 'inherit' })
  const packed = pack(dir)
  const recorded = await record(unpack(packed, dir), dir)
  writeFileSync(new URL(`${commit}.package.br`, import.meta.url), packed)
  writeFileSync(new URL(`${commit}.types.br`, import.meta.url), pack(dir, true))
  const path = fileURLToPath(new URL(`${commit}.json`, import.meta.url))
  writeFileSync(path, JSON.stringify(recorded))
  execFileSync('npx', ['biome', 'format', '--write', path], { cwd: root, stdio: 'inherit' })
  console.log(`${commit}: ${packed.length} bytes packed`)
} finally {
  rmSync(dir, { recursive: true })
}
// The servers exit with this process.
process.exit()
