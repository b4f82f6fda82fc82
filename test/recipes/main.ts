/** Runs the recipes of the manual in fleets. README.md describes the options. */

import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { parseSeed } from '../support/util/random.mjs'
import { DEPLOYMENTS } from './deployments.js'
import { createProjects } from './project.js'
import { RECIPES } from './recipes.js'
import { runFleets } from './run.js'

/** Further violations of a store are only in its journals. */
const MAX_SHOWN = 20

const text = { type: 'string' } as const
const { values } = parseArgs({
  options: {
    seed: text,
    seconds: text,
    'block-seconds': text,
    stores: text,
    recipes: text,
    disturbances: text,
    released: { type: 'boolean', default: false },
    mixed: { type: 'boolean', default: false },
  },
})

function parseSeconds(option: 'seconds' | 'block-seconds', defaultSeconds: number): number {
  const seconds = Number(values[option] ?? defaultSeconds)
  if (!(seconds >= 0)) throw new Error(`--${option} must be a number of seconds, received ${values[option]}`)
  return seconds * 1_000
}

function select(option: 'stores' | 'recipes', known: readonly string[]): readonly string[] {
  const names = values[option]?.split(',') ?? known
  const unknown = names.find((name) => !known.includes(name))
  if (unknown !== undefined) throw new Error(`--${option} has the unknown name "${unknown}". The names are: ${known.join(', ')}`)
  return names
}

const seed = parseSeed(values.seed)
const stores = select('stores', Object.keys(DEPLOYMENTS))
const recipeNames = select(
  'recipes',
  RECIPES.map(({ name }) => name),
)
const times = { minDurationMs: parseSeconds('seconds', 0), blockMs: parseSeconds('block-seconds', 60) }
const isSelected = (name: string) => values.disturbances?.split(',').includes(name) ?? true
console.log(`seed ${seed}: pass --seed ${seed} to repeat the same work and disturbances`)

// Each of hundreds of processes would parse these certificates. See test/support/global-setup.ts.
if (process.env.NODE_EXTRA_CA_CERTS) process.env.HALOCKSMITH_DOWNLOAD_CA_CERTS = process.env.NODE_EXTRA_CA_CERTS
delete process.env.NODE_EXTRA_CA_CERTS

const dir = realpathSync(mkdtempSync(join(tmpdir(), 'halocksmith-recipes-')))
const projects = await createProjects(
  dir,
  RECIPES.filter(({ name }) => recipeNames.includes(name)),
  values.released,
)
const verdicts: string[] = []

// The fleets of two stores can overload two cores. The server then responds after seconds, which is an outage that no journal records.
for (const store of stores) {
  const { summary, violations } = await runFleets(store, projects, { ...times, dir, seed, isSelected, isMixed: values.mixed })
  const verdict = violations.length === 0 ? 'no violations' : `FAILED with ${violations.length} violations`
  console.log([`${summary}: ${verdict}`, ...violations.slice(0, MAX_SHOWN)].join('\n  '))
  verdicts.push(`${store}: ${verdict}`)
  if (violations.length > 0) process.exitCode = 1
}

console.log(`\n${verdicts.join('\n')}\nseed ${seed}${process.exitCode ? `; the journals and the output are in ${dir}` : ''}`)
if (!process.exitCode) rmSync(dir, { recursive: true })
