/** Tests the simulation: plants one fault at a time in the built package, and counts the seeds until it violates an invariant. */

import { FAULTS, findOutdatedFaults } from './fault-list.js'
import { LuaHost } from './redis/lua-host.js'
import { type SeedFilter, selectSeeds } from './seeds.js'
import { Simulation } from './simulation.js'
import { loadPackage, type Package } from './world/package.js'

const MAX_SEEDS = 5_000

async function search(halocksmith: Package, filter: SeedFilter): Promise<string | undefined> {
  let count = 0
  for (const seed of selectSeeds(1, filter)) {
    if (++count > MAX_SEEDS) break
    const [violation] = await new Simulation(seed).run(halocksmith, luaHost)
    // Otherwise the seed shows a real fault.
    if (violation !== undefined && (await new Simulation(seed).run(original, luaHost)).length === 0)
      return `${count} seeds, the last being ${seed}, "${violation.invariant}"`
  }
  return undefined
}

const problems = findOutdatedFaults('dist')
if (problems.length > 0) throw new Error(problems.join('\n'))

const [pattern = ''] = process.argv.slice(2)
const original = loadPackage('dist')
const selected = Object.entries(FAULTS).filter(([name]) => new RegExp(pattern).test(name))
const luaHost = await LuaHost.start()
Error.stackTraceLimit = 0
try {
  for (const [name, [filter, code, replacement]] of selected) {
    const broken = loadPackage('dist', (text) => text.replace(code, replacement))
    const result = await search(broken, filter)
    console.log(`${name}: ${result ?? `NOT FOUND in ${MAX_SEEDS} seeds`}`)
    if (result === undefined) process.exitCode = 1
  }
} finally {
  await luaHost.stop()
}
