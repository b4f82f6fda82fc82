/** What happens to the fleets on every store: deploys, failures, and the procedures of the command line. */

import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { runWithEnv } from '../package/run.js'
import type { Random } from '../support/util/random.mjs'
import { until } from '../support/util/until.js'
import type { Deployment } from './deployments.js'
import { type Fleet, type Instance, TTL_MS } from './fleet.js'
import type { Projects } from './project.js'
import { CRON_INTERVAL_MS } from './recipes.js'

export interface Scene extends Projects {
  readonly fleets: readonly Fleet[]
  readonly deployment: Deployment
  readonly random: Random
  readonly blockMs: number
  /** Records in all journals that the store is unavailable during `work`. */
  outage(work: () => Promise<unknown>): Promise<unknown>
  /** Like `outage`, and then records the grace period and waits for its end. */
  failover(work: () => Promise<unknown>): Promise<unknown>
  log(message: string): void
}

/** Resolves when it has ended. Rejects if a procedure does not work as written. */
export type Disturbance = (scene: Scene) => Promise<unknown>

function withBusyInstances(fleets: readonly Fleet[], work: (fleet: Fleet, instance: Instance) => Promise<unknown>): Promise<unknown> {
  return Promise.all(fleets.map((fleet) => fleet.pickBusy().then((instance) => instance && work(fleet, instance))))
}

function runCli({ current }: Scene, { prefix, settings }: Fleet, command: string, ...args: string[]): Promise<string> {
  const program = join(current, 'node_modules/.bin/halocksmith')
  return runWithEnv({ HALOCKSMITH_URL: settings.store.url }, current, program, command, '--prefix', prefix, ...args)
}

const getServices = ({ fleets }: Scene) => fleets.filter(({ isService }) => isService)

export const DISTURBANCES: Readonly<Record<string, Disturbance>> = {
  /** Also raises the limit of the semaphore. */
  deploy: ({ fleets }) =>
    Promise.all(
      fleets.map((fleet) => {
        fleet.journal.write('limit')
        fleet.limit = 3
        return fleet.deploy()
      }),
    ),

  kill: ({ fleets }) => withBusyInstances(fleets, (fleet, instance) => fleet.kill(instance)),

  /** Either within what a lease survives, or beyond the lease. */
  pause(scene) {
    const pauseAll = () =>
      withBusyInstances(getServices(scene), (fleet, instance) =>
        fleet.journal.during('pause', { id: instance.id }, async () => {
          fleet.signal(instance, 'SIGSTOP')
          await delay(scene.random.pick([TTL_MS / 4, TTL_MS * 1.5]))
          fleet.signal(instance, 'SIGCONT')
        }),
      )
    return scene.deployment.pauseIsOutage ? scene.outage(pauseAll) : pauseAll()
  },

  restart: async ({ deployment, outage }) => deployment.restart && outage(deployment.restart),

  /** One process of each service is replaced meanwhile. */
  block(scene) {
    const [description, block] = scene.random.pick(Object.entries(scene.deployment.blocks ?? {}))
    scene.log(`  by ${description}`)
    return scene.outage(async () => {
      const undo = await block()
      const replace = (fleet: Fleet, instance: Instance) => fleet.stop(instance, true).then(() => fleet.startSuccessor(instance))
      await Promise.all([delay(scene.blockMs), withBusyInstances(getServices(scene), replace)]).finally(undo)
    })
  },

  /** docs/errors.md: inspect the store, and release a stuck lock. */
  async release(scene) {
    for (const fleet of scene.fleets.filter(({ recipe }) => /leader/.test(recipe.name))) {
      // Warnings about the test's server have exit code 1.
      await runCli(scene, fleet, 'doctor').catch((error) => error.cause.code === 1 || Promise.reject(error))
      const isListed = async (...args: [string, ...string[]]) => /leader/.test(await runCli(scene, fleet, ...args))
      await until(async () => (await isListed('ls')) && isListed('show', 'leader'), { description: 'ls and show list the leader' })
      await fleet.journal.during('release', { name: 'leader' }, () => runCli(scene, fleet, 'release', '--yes', 'leader'))
    }
  },

  /** docs/cli.md: run the crontab's job by hand, shortly before its next tick, which must then run it too. */
  async 'manual-run'({ fleets, getExample }) {
    const fleet = fleets.find(({ recipe }) => recipe.name === 'crontab')
    if (fleet === undefined) return
    const example = getExample('cli', 'Cron job on several hosts', {}, 'sh')
    const commands = example.replace(/^halocksmith \w+/gm, '$& --prefix crontab:')
    // From nine tenths of the interval on, the result of the last tick has expired.
    await delay(CRON_INTERVAL_MS - ((Date.now() + 0.07 * CRON_INTERVAL_MS) % CRON_INTERVAL_MS))
    const { id, exited } = await fleet.spawn(commands)
    await fleet.journal.during('manual', { id }, () => exited)
  },
}
