/** The processes that run one recipe, and the process manager that starts them again. */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { freePort, spawnWatchdog } from '../../scripts/servers/redis-server.mjs'
import { createLocksmith, type LocksmithOptions } from '../../src/index.js'
import { MemoryStore } from '../../src/memory.js'
import { userEnv } from '../package/run.js'
import type { Random } from '../support/util/random.mjs'
import { until } from '../support/util/until.js'
import { Journal } from './journal.js'
import type { Recipe, RecipeServer } from './recipes.js'

export const TTL_MS = 8_000
const FLEET_SIZE = 3
/** What docs/graceful-shutdown.md tells users to configure in their process manager. */
const KILL_TIMEOUT_MS = 15_000
const PRELOAD = new URL('instance.mjs', import.meta.url).href
/**
 * Linux shares the CPU equally between sessions (see "autogroup" in sched(7)), and each process of a fleet has its own. All threads of MariaDB or
 * MongoDB together would get as much as one of their 50 clients. This raises the nice value of a client's session.
 * Without root, that can fail for processes that start together, and they keep their priority.
 */
const LOWER_PRIORITY = 'echo 10 2>/dev/null >/proc/self/autogroup'

/** Dozens of processes that start together would starve those that hold locks. */
const startSlots = createLocksmith({ store: new MemoryStore(), onWarning() {} }).semaphore('start', 2)

export interface Instance {
  readonly id: string
  readonly port: number
  readonly project: string
  readonly child: ChildProcess
  readonly exited: Promise<unknown>
  isStopping: boolean
}

export interface FleetSettings {
  readonly dir: string
  readonly random: Random
  readonly store: Pick<LocksmithOptions, 'url' | 'nodes'>
  readonly env: NodeJS.ProcessEnv
  /** Each service is replaced by one of the same version, so the upgrade never ends. */
  readonly isMixed: boolean
}

export class Fleet {
  readonly instances = new Set<Instance>()
  readonly journal: Journal
  /** When each process exited. Its connections may outlive it. */
  readonly exitTimesMs: number[] = []
  /** The limit of the semaphore, for the processes that start from now on. */
  limit = 2
  private readonly closing = new AbortController()
  private background: Promise<unknown> | undefined
  private server: RecipeServer | undefined
  private instanceCount = 0

  constructor(
    readonly recipe: Recipe,
    private readonly project: string,
    public settings: FleetSettings,
  ) {
    mkdirSync(settings.dir, { recursive: true })
    this.journal = new Journal(settings.dir)
  }

  get prefix(): string {
    return `${this.recipe.name}:`
  }

  /** A script runs at each tick, as from cron. A service runs until it is stopped. */
  get isService(): boolean {
    return this.recipe.tickMs === undefined
  }

  /** @param previous a project with the latest release. The fleet then starts in the middle of a rolling upgrade from it */
  async start(previous?: string): Promise<void> {
    this.server = await this.recipe.startServer?.(this)
    if (this.isService) {
      if (previous !== undefined) writeFileSync(join(this.settings.dir, 'upgrading'), '')
      await Promise.all(Array.from({ length: FLEET_SIZE }, (_, i) => this.startService(i === 0 ? previous : undefined)))
    }
    this.background = this.isService ? this.recipe.sendTraffic?.(this, this.closing.signal) : this.runScripts()
  }

  async finishUpgrade(): Promise<void> {
    for (const instance of [...this.instances]) if (instance.project !== this.project) await this.replace(instance)
    rmSync(join(this.settings.dir, 'upgrading'), { force: true })
  }

  startSuccessor({ project }: Instance): Promise<void> {
    return this.startService(this.settings.isMixed ? project : undefined)
  }

  /** Resolves when the process handles signals. It is started again if it exits by itself. */
  private async startService(project?: string): Promise<void> {
    await startSlots.using(() => this.spawnService(project))
  }

  private async spawnService(project: string | undefined): Promise<void> {
    if (this.closing.signal.aborted) return
    const instance = await this.spawn(this.recipe.command, project)
    void instance.exited.then(async () => {
      await delay(500)
      if (!instance.isStopping) await this.startSuccessor(instance)
    })
    await this.waitUntilReady(instance)
  }

  /** @param command a line for `sh` */
  async spawn(command = 'exec node main.mjs', project = this.project): Promise<Instance> {
    const { dir, random, store, env } = this.settings
    const [id, port] = [`${this.recipe.name}-${++this.instanceCount}`, await freePort()]
    const options = { ...store, prefix: this.prefix, ttlMs: TTL_MS }
    const child = spawn('sh', ['-c', `${LOWER_PRIORITY}\n${command}`], {
      cwd: join(project, this.recipe.name),
      detached: true,
      env: {
        ...userEnv(),
        ...env,
        ...this.server?.env,
        PATH: `${join(project, 'node_modules/.bin')}:${process.env.PATH}`,
        NODE_ENV: 'production',
        NODE_OPTIONS: `--import=${PRELOAD}`,
        HALOCKSMITH_URL: store.url,
        FLEET: JSON.stringify({ id, dir, port, options, limit: this.limit, seed: random.intInRange([0, 2 ** 31]) }),
      },
    })
    // A signal that ends the test does not reach this process group.
    const watchdog = spawnWatchdog(-(child.pid as number), '')
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
    const exited = once(child, 'close').then(([code, signal]) => {
      watchdog.kill('SIGKILL')
      this.instances.delete(instance)
      this.exitTimesMs.push(Date.now())
      appendFileSync(join(dir, 'output'), output && `--- ${id}\n${output}`)
      // The second SIGTERM can arrive when Node.js has already removed its handlers.
      const hasFinished = signal === 'SIGTERM' && this.journal.read().some((entry) => entry.type === 'finished' && entry.id === id)
      this.journal.write('exit', { id, code: hasFinished ? 0 : (code ?? signal), text: output.slice(-3_000) })
    })
    const instance = { id, port, project, child, exited, isStopping: false }
    this.instances.add(instance)
    return instance
  }

  /** Waits a little for a process that is running a job, and otherwise picks any. */
  async pickBusy(): Promise<Instance | undefined> {
    const getCandidates = () => [...this.instances].filter(({ isStopping }) => !isStopping)
    const findBusy = () => {
      const jobs = this.journal.getRunningJobs()
      return getCandidates().find(({ id }) => jobs.some((job) => job.id === id))
    }
    const timeoutMs = this.recipe.tickMs ?? 4_000
    return until(findBusy, { timeoutMs, intervalMs: 50 }).catch(() => this.settings.random.pick(getCandidates()))
  }

  /** Signals the process with all its children. */
  signal({ child }: Instance, signal: NodeJS.Signals): void {
    try {
      process.kill(-(child.pid as number), signal)
    } catch {
      // It has exited.
    }
  }

  async kill(instance: Instance): Promise<void> {
    this.journal.write('kill', { id: instance.id })
    this.signal(instance, 'SIGKILL')
    await instance.exited
  }

  /** Stops a service as a process manager does. @param isStoreDown its job may then wait for a lock until the process is killed */
  async stop(instance: Instance, isStoreDown = false): Promise<void> {
    instance.isStopping = true
    await this.waitUntilReady(instance)
    // The load balancer stops first.
    if (this.recipe.sendTraffic !== undefined) await delay(50)
    writeFileSync(join(this.settings.dir, `stopping-${instance.id}`), '')
    this.journal.write('stop', { id: instance.id })
    this.signal(instance, 'SIGTERM')
    // A process that was started by npm receives the signal twice.
    await delay(100)
    this.signal(instance, 'SIGTERM')
    const hasExited = await Promise.race([instance.exited.then(() => true), delay(KILL_TIMEOUT_MS, false, { ref: false })])
    if (hasExited) return
    if (!isStoreDown || this.recipe.limitsShutdown) this.journal.write('violation', { id: instance.id, text: 'no exit after SIGTERM' })
    await this.kill(instance)
  }

  /** Replaces each service, and starts the new process first. */
  async deploy(): Promise<void> {
    if (!this.isService) return
    const busy = await this.pickBusy()
    for (const instance of [...this.instances].sort((a, b) => Number(b === busy) - Number(a === busy))) {
      if (!this.instances.has(instance)) continue
      if (instance === busy) await Promise.all([this.stop(instance), this.startSuccessor(instance)])
      else await this.replace(instance)
    }
  }

  /** Stops all processes at once. */
  async close(): Promise<void> {
    this.closing.abort()
    try {
      await this.background
    } finally {
      const stop = (instance: Instance) => (this.isService ? this.stop(instance) : this.kill(instance))
      while (this.instances.size > 0) await Promise.all([...this.instances].map(stop))
      this.server?.close()
    }
  }

  private async replace(instance: Instance): Promise<void> {
    instance.isStopping = true
    await this.startSuccessor(instance)
    await this.stop(instance)
  }

  private async waitUntilReady(instance: Instance): Promise<void> {
    const isReady = () =>
      !this.instances.has(instance) || this.journal.read().some(({ type, id }) => type === 'ready' && id === instance.id)
    await until(isReady, { description: `${instance.id} handles signals`, timeoutMs: 60_000, intervalMs: 50 })
  }

  private async runScripts(): Promise<void> {
    const tickMs = this.recipe.tickMs as number
    const { signal } = this.closing
    for (;;) {
      await delay(tickMs - (Date.now() % tickMs) + 5, undefined, { signal }).catch(() => {})
      if (signal.aborted) return
      // In an outage, the scripts of two ticks wait.
      for (let i = 0; i < FLEET_SIZE && this.instances.size < 2 * FLEET_SIZE; i++) {
        const atMs = Date.now()
        const { id } = await this.spawn(this.recipe.command)
        this.journal.write('tick', { id, atMs })
      }
    }
  }
}
