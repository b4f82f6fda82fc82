/** Runs all fleets on one store, disturbs them, and checks their journals. */

import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { startRedis } from '../../scripts/servers/redis-server.mjs'
import { DEFAULT_GRACE_MS } from '../../src/store/loss-monitor.js'
import { Random } from '../support/util/random.mjs'
import { until } from '../support/util/until.js'
import { Checks } from './checks.js'
import { CostMonitor } from './cost-monitor.js'
import { DEPLOYMENTS, type Deployment } from './deployments.js'
import { DISTURBANCES, type Disturbance, type Scene } from './disturbances.js'
import { Fleet, TTL_MS } from './fleet.js'
import type { Projects } from './project.js'

/** A lease, the queue of a waiter that has crashed, a tick of the crontab and a slow job. */
const RECOVERY_MS = 45_000

export interface RunOptions {
  readonly dir: string
  readonly seed: number
  /** The disturbances are repeated until this time has passed. Each runs at least once. */
  readonly minDurationMs: number
  readonly blockMs: number
  /** One service of each fleet stays on the previous release. */
  readonly isMixed: boolean
  /** Selects disturbances and procedures by name. */
  readonly isSelected: (name: string) => boolean
}

export interface RunResult {
  readonly summary: string
  readonly violations: readonly string[]
}

export async function runFleets(store: string, projects: Projects, options: RunOptions): Promise<RunResult> {
  const dir = join(options.dir, store)
  mkdirSync(dir)
  const startedMs = Date.now()
  const [deployment, queueServer] = await Promise.all([(DEPLOYMENTS[store] as (dir: string) => Promise<Deployment>)(dir), startRedis()])
  const random = new Random(options.seed + Object.keys(DEPLOYMENTS).indexOf(store))
  const isIncluded = (name: string) => deployment.disturbances?.includes(name) ?? true
  const fleets = projects.recipes
    .filter(({ name }) => deployment.recipes?.includes(name) ?? name !== 'express-4')
    .map((recipe) => {
      const env = { REDIS_URL: `redis://${queueServer.host}:${queueServer.port}` }
      const settings = { dir: join(dir, recipe.name), random: new Random(random.intInRange([0, 2 ** 31])), store: deployment.store, env }
      return new Fleet(recipe, projects.current, { ...settings, isMixed: options.isMixed })
    })
  if (fleets.length === 0) {
    await Promise.all([deployment.close(), queueServer.stop()])
    return { summary: `${store}: runs none of these recipes`, violations: [] }
  }
  const cost = new CostMonitor(deployment, fleets)
  const scene: Scene = {
    ...projects,
    fleets,
    deployment,
    random,
    blockMs: options.blockMs,
    outage: (work) =>
      cost.duringOutage(
        fleets.reduce(
          (inner, { journal }) =>
            () =>
              journal.during('outage', {}, inner),
          work,
        ),
      ),
    async failover(work) {
      await scene.outage(work)
      await Promise.all(fleets.map(({ journal }) => journal.during('grace', {}, () => delay(DEFAULT_GRACE_MS))))
    },
    log: (message) => console.log(`${store}, ${Math.round((Date.now() - startedMs) / 1_000)} s: ${message}`),
  }
  const violations: string[] = []
  try {
    const upgrades = !options.isMixed && isIncluded('upgrade') && options.isSelected('upgrade')
    await Promise.all(fleets.map((fleet) => fleet.start(upgrades || options.isMixed ? projects.previous : undefined)))
    await waitForProgress(fleets, 'the start')
    cost.start()
    if (upgrades) await disturb(scene, 'upgrade', () => Promise.all(fleets.map((fleet) => fleet.finishUpgrade())))
    const general = Object.entries(DISTURBANCES).filter(([name]) => isIncluded(name))
    const all = [...general, ...Object.entries(deployment.procedures)].filter(([name]) => options.isSelected(name))
    do for (const [name, disturbance] of random.shuffle(all)) await disturb(scene, name, disturbance)
    while (all.length > 0 && Date.now() < startedMs + options.minDurationMs)
  } catch (error) {
    violations.push((error as Error).message)
  } finally {
    await cost.stop()
    await Promise.all(fleets.map((fleet) => fleet.close().catch((error) => violations.push(error.message))))
    await Promise.all([deployment.close(), queueServer.stop()])
  }
  const checked = fleets.map((fleet) => check(fleet, deployment))
  const jobCount = checked.reduce((sum, { jobs }) => sum + jobs.length, 0)
  const processCount = fleets.reduce((sum, { exitTimesMs }) => sum + exitTimesMs.length, 0)
  return {
    summary: `${store}: ${fleets.length} recipes, ${processCount} processes, ${jobCount} jobs${cost.summary}`,
    violations: [
      ...violations,
      ...cost.violations,
      ...checked.flatMap((checks, i) => checks.violations.map((text) => `${fleets[i]?.recipe.name}: ${text}`)),
    ],
  }
}

async function disturb(scene: Scene, name: string, disturbance: Disturbance): Promise<void> {
  scene.log(name)
  await disturbance(scene)
  await waitForProgress(scene.fleets, name)
}

/** Every service starts and finishes another job. The scripts have longer intervals, so they only need one since the previous disturbance. */
async function waitForProgress(fleets: readonly Fleet[], after: string): Promise<void> {
  const nowMs = Date.now()
  const wait = ({ journal, recipe }: Fleet) => {
    const hasProgressed = () => {
      const entries = journal.read()
      const started = new Set(
        entries.flatMap(({ type, job, atMs }) => (type === 'start' && atMs > nowMs - (recipe.tickMs ?? 0) ? job : [])),
      )
      return entries.some(({ type, job }) => type === 'end' && started.has(job))
    }
    return until(hasProgressed, { description: `${recipe.name} finishes a job after ${after}`, timeoutMs: RECOVERY_MS, intervalMs: 500 })
  }
  await Promise.all(fleets.map(wait))
}

function check({ recipe, journal }: Fleet, { expectedWarning }: Deployment): Checks {
  const entries = journal.read().filter(({ type, code }) => type !== 'warning' || code !== expectedWarning)
  const checks = new Checks(
    entries.sort((a, b) => a.atMs - b.atMs),
    TTL_MS,
  )
  recipe.check(checks)
  checks.noSurprises((entry) => recipe.isExpected?.(entry, checks) ?? false)
  return checks
}
