import { cpSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { generate } from '../../../scripts/generate-lua.mjs'
import { type ScriptSettings, scriptFor } from '../../../src/store/redis/script.js'
import { batch } from '../../../src/store/redis/scripts.generated.js'
import { useRedis } from '../../support/servers/redis.js'
import { compareScripts, INBOX_PREFIX, PREFIX, ScriptUnderTest, VOTER_KEY } from '../../support/store/script-comparison.js'
import { fuzzParams } from '../../support/util/fuzz.js'
import { parseSeed } from '../../support/util/random.mjs'

/** `lua/fast-path/` implements some cases of `lua/ops/` a second time. Without it, the script must behave in the same way. */

const servers = [useRedis(), useRedis()] as const
const generalBatch = generateWithoutFastPath()
const { numRuns: historyCount, seed: firstSeed = parseSeed() } = fuzzParams(15)

beforeEach(async ({ skip }) => {
  const [command] = await servers[0].command('COMMAND', 'INFO', 'PEXPIRETIME')
  if (!command) skip('not applicable: mocking the time of expiries needs PEXPIRETIME, which came with Redis 7')
})

function generateWithoutFastPath(): string {
  const luaDir = mkdtempSync(join(tmpdir(), 'halocksmith-lua-'))
  try {
    cpSync(new URL('../../../src/store/redis/lua', import.meta.url), luaDir, { recursive: true })
    for (const file of readdirSync(join(luaDir, 'fast-path'))) writeFileSync(join(luaDir, 'fast-path', file), '-- Defines nothing.\n')
    const code = generate(luaDir).replaceAll('export const', 'const').replaceAll(': string =', ' =')
    return new Function(`${code}; return batch`)()
  } finally {
    rmSync(luaDir, { recursive: true })
  }
}

/** Compares `fastBatch` with the general operations, and returns the kinds of reply that occurred. */
async function compare(settings: Partial<ScriptSettings>, fastBatch = batch): Promise<string[]> {
  const defaults = { inboxPrefix: INBOX_PREFIX, claimWindowMs: 5_000, waiterLifeMs: 10_000, oldPrefix: undefined }
  const declarations = scriptFor({ ...defaults, protocol: 'queue', ...settings }).source.slice(0, -batch.length)
  const fast = await ScriptUnderTest.load(servers[0], declarations + fastBatch)
  const general = await ScriptUnderTest.load(servers[1], declarations + generalBatch)

  const replyKinds: string[] = []
  for (let index = 0; index < historyCount; index++) {
    replyKinds.push(...(await compareScripts(fast, general, firstSeed + index, settings.voterKey !== undefined)))
  }
  return [...new Set(replyKinds)]
}

test.each([
  ['on one server', {}, []],
  ['on a quorum node', { voterKey: VOTER_KEY }, []],
  ['beside halocksmith 2', { oldPrefix: PREFIX }, ['A 5']],
])('the fast path changes no reply, notification or data %s', async (_, settings, specialKinds) => {
  const replyKinds = await compare(settings)

  const opcodes = [...new Set(replyKinds.map((kind) => kind[0]))].sort()
  expect(opcodes.join('')).toBe('ADEFGLMOPQRSVW')
  expect(replyKinds).toEqual(
    expect.arrayContaining(['A -1', 'A 0', 'A 1', 'A 2', 'A 4', 'L 0', 'L 1', 'Q 0', 'Q listing', ...specialKinds]),
  )
})

test.each([
  ['a reply', "'%.0f', remaining_ms)", "'%.0f', remaining_ms + 1)"],
  ['a notification', "members[2] and ' 1'", "members[2] and ' 0'"],
  ['the data', "id, 'limit', 'most', 'slots')", "id, 'most', 'slots')"],
  ['the TTL of a key', "redis.pcall('PEXPIRE', key, state_ttl)", "redis.pcall('PEXPIRE', key, ttl)"],
])('the comparison finds a planted difference in %s', async (_, code, replacement) => {
  expect(batch.split(code), `the fast path contains ${code} once`).toHaveLength(2)
  expect(generalBatch).not.toContain(code)
  await expect(compare({}, batch.replace(code, replacement))).rejects.toThrow(/^seed \d+, after/)
})
