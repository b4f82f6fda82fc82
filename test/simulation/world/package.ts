/** Loads the built package with the clocks, timers and random numbers of the simulated process whose turn it is. */

import { readFileSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { compileFunction } from 'node:vm'
import type { Clock } from '../../../src/util/time/clock.js'
import { Dice } from './dice.js'
import { type ConnectOptions, SimulatedProcess, type SimulatedTimer } from './process.js'
import { World } from './world.js'

export type Package = Pick<typeof import('../../../src/index.js'), 'createLocksmith'> &
  Pick<typeof import('../../../src/fence/index.js'), 'guard'> &
  Pick<typeof import('../../../src/store/index.js'), 'createRecordStore' | 'StoreFailure'> &
  typeof import('../../../src/store/postgres/open.js') &
  typeof import('../../../src/rate-limit/index.js')

type SystemClock = Required<Clock> & { missedMsFor(clock: Clock, sinceMs: number): number }

let uuidCount = 0
const random = (): number => World.current.world.dice.next()
const clear = (timer: SimulatedTimer | undefined): void => timer?.clear()
const extend = (base: object, members: object): object =>
  Object.create(Object.getPrototypeOf(base), { ...Object.getOwnPropertyDescriptors(base), ...Object.getOwnPropertyDescriptors(members) })

/** Node.js replaces a delay that does not fit into 31 bits, which is 24.8 days. */
const toTimerDelayMs = (delayMs: number): number => (delayMs >= 1 && delayMs < 2 ** 31 ? delayMs : 1)

const TIMERS = {
  setTimeout: (fire: () => void, delayMs: number) => World.current.setTimer(fire, toTimerDelayMs(delayMs)),
  setInterval: (fire: () => void, delayMs: number) => World.current.setTimer(fire, toTimerDelayMs(delayMs), true),
  setImmediate: (fire: () => void) => World.current.setTimer(fire, 0),
  clearTimeout: clear,
  clearInterval: clear,
  clearImmediate: clear,
}

const PERFORMANCE = { now: () => World.current.monotonicMs() }

const MODULES: Record<string, object> = {
  'node:timers': TIMERS,
  'node:net': { connect: (options: ConnectOptions) => World.current.connect?.(options) },
  'node:perf_hooks': { performance: PERFORMANCE },
  'node:os': { uptime: () => World.current.uptimeMs() / 1_000, hostname: () => 'host' },
  'node:crypto': {
    // Only compared for equality, so it need not use up random numbers.
    randomUUID: () => `${++uuidCount}`,
    randomBytes: (length: number) => Buffer.from(Array.from({ length }, () => random() * 256)),
    randomInt: (first: number, second?: number) =>
      Math.floor(second === undefined ? random() * first : first + random() * (second - first)),
  },
}

/** The package's bounds on what is in flight. A scenario can scale them down, so that hundreds of requests fill its queues. */
const BOUNDS = ['MAX_IN_FLIGHT', 'MAX_BATCH_KEYS', 'MAX_KEYS_PER_READ', 'MAX_SINGLE_RESERVATIONS', 'MAX_QUERIES_IN_FLIGHT']
const SCALED_BOUND = 'World.current.world.scaleBound($&)'

/** Replacements in the built code, for those bounds, and for the state of modules that must not be shared by all simulated processes. */
const PATCHES: readonly (readonly [RegExp, string])[] = [
  [/^let originMs = .*|\boriginMs\b(?<=(?:Math\.abs\(|TOLERANCE_MS\) |return )originMs)/gm, 'World.current.originMs'],
  // The tasks would retain killed processes, and with them their whole run.
  [/^function atExit\(.*/gm, '$& return;'],
  // The first seed that calls a script would draw this prefix, and then take another course than in its replay.
  [/^let idPrefix\b/gm, '$& = "call"'],
  // Before Node.js 24, the timer that turns off promise hooks would depend on the other processes, and on earlier seeds.
  [/^function usesPromiseHooks\(.*/gm, '$& return false;'],
  [new RegExp(`(?<!const )\\b(?:${BOUNDS.join('|')})\\b(?:\\$\\d+)?`, 'g'), SCALED_BOUND],
  // The bundler inlines the bounds of `UpdateScheduler`, because they are exported.
  [/(?<=this\.waiterCount (?:<|>=) )\d+/g, SCALED_BOUND],
]

const GLOBALS = {
  World,
  // `withNativeTimers()` would otherwise install the simulated timers as the real ones.
  globalThis: Object.assign(Object.create(globalThis, { performance: { value: PERFORMANCE } }), TIMERS),
  Math: extend(Math, { random }),
  Date: class extends Date {
    static override now = (): number => World.current.wallMs()
  },
  process: {
    platform: 'linux',
    env: {},
    versions: process.versions,
    nextTick: process.nextTick,
    hrtime: () => [0, World.current.monotonicMs() * 1e6],
    cpuUsage: () => ({ user: 0, system: 0 }),
    getBuiltinModule: (id: string) =>
      MODULES[id] ? extend(process.getBuiltinModule(id) as object, MODULES[id]) : process.getBuiltinModule(id),
    get pid() {
      return World.current.pid
    },
  },
  // Garbage collection is not deterministic.
  FinalizationRegistry: class {
    register(): void {}
    unregister(): void {}
  },
  WeakRef: class {
    constructor(private readonly target: object) {}
    deref(): object {
      return this.target
    }
  },
}

/** Returns the code of these files and of all that they require, also on demand, by path. */
function readSources(entryPaths: readonly string[], transform: (code: string) => string): Map<string, string> {
  const sources = new Map<string, string>()
  const paths = new Set(entryPaths)
  for (const path of paths) {
    const code = transform(readFileSync(path, 'utf8'))
    sources.set(path, code)
    for (const [id] of code.matchAll(/(?<=\brequire\(")\.[^"]+/g)) paths.add(resolve(dirname(path), id))
  }
  return sources
}

const ENTRY_FILES = [
  'index.js',
  'fence/index.js',
  'store/index.js',
  'store/postgres/open.js',
  'store/engine/records/record-engine.js',
  'rate-limit/index.js',
]
const getEntryPaths = (dist: string): string[] => ENTRY_FILES.map((file) => resolve(dist, file))

/** Returns all code that {@link loadPackage} passes to its `transform`, without running it. */
export function readPackageCode(dist: string): string {
  const sources = readSources(getEntryPaths(dist), (code) => code)
  return [...sources.values()].join('\n')
}

/**
 * @param dist the directory of a build
 * @param transform changes the code of each file before this function returns, to plant a fault
 */
export function loadPackage(dist: string, transform = (code: string) => code): Package {
  const entryPaths = getEntryPaths(dist)
  const sources = readSources(entryPaths, transform)
  const modules = new Map<string, { exports: any }>()
  const load = (path: string): any => {
    if (!modules.has(path)) {
      const module = { exports: {} }
      modules.set(path, module)
      const require = (id: string) => load(resolve(dirname(path), id))
      const scope = { ...GLOBALS, module, exports: module.exports, require, __dirname: dirname(path), __filename: path }
      const code = PATCHES.reduce((text, [pattern, patch]) => text.replace(pattern, patch), sources.get(path) as string)
      compileFunction(code, Object.keys(scope), { filename: path })(...Object.values(scope))
    }
    return modules.get(path)?.exports
  }
  World.current = new SimulatedProcess(new World(new Dice(0), false), 0, 1)
  const loaded = Object.assign({}, ...entryPaths.map(load))
  separateByProcess(loaded.openRecordStore({}, '').clock)
  return loaded
}

/**
 * All processes share one copy of the package, which V8 optimizes only once. Besides the patched state, only `systemClock`
 * affects its behavior, so that object delegates to an instance of its class for each process.
 */
function separateByProcess(systemClock: SystemClock): void {
  const OwnClock = systemClock.constructor as new () => Clock
  const own = () => (World.current.systemClock ??= new OwnClock()) as SystemClock
  systemClock.now = () => own().now()
  systemClock.after = (delayMs, fire, early) => own().after(delayMs, fire, early)
  systemClock.missedMs = (sinceMs) => own().missedMs(sinceMs)
  systemClock.missedMsFor = (clock, sinceMs) => own().missedMsFor(clock, sinceMs)
  systemClock.turnBefore = (dueMs) => own().turnBefore(dueMs)
}
