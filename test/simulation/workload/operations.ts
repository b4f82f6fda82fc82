/** The operations that applications run. Together they use every lock type and option. */

import type { HeldLock, Mutex } from '../../../src/index.js'
import { NEVER, returnsNothing, type Share } from '../history.js'
import type { Operation } from '../scenario.js'
import type { Application } from './application.js'
import { APPLICATION_ERROR, Holder } from './holder.js'
import { useLimiter } from './limiter.js'
import { createOptions, type Options } from './options.js'
import { ApplicationTransaction } from './transaction.js'
import { Workflow } from './workflow.js'

const SEMAPHORE_LIMIT = 4

type Work = (holder: Holder) => Promise<unknown>

export interface Target {
  readonly names: readonly string[]
  readonly share: Share
  readonly lock: Pick<Mutex, 'acquire' | 'tryAcquire' | 'using' | 'tryUsing'>
  readonly extraOptions?: object
}

const work: Work = (holder) => holder.work()

export const OPERATIONS: Record<Operation, (application: Application) => Promise<unknown>> = {
  mutex: (application) => holdInBurst(application, selectMutex(application)),
  severalNames: (application) => hold(application, selectNames(application)),
  semaphore: (application) => holdInBurst(application, selectSemaphore(application, application.dice.pick([1, 1, 2, 3]))),
  readWrite(application) {
    if (application.dice.chance(0.6)) return holdInBurst(application, selectReadWrite(application, 'read'))
    return hold(application, selectReadWrite(application, 'write'), async (holder) => {
      await holder.work()
      const downgrades = application.scenario.store !== 'quorum' && application.dice.chance(0.5)
      if (holder.isWorking && downgrades) await holder.downgrade().then(() => holder.work())
    })
  },
  once(application) {
    const { dice, locksmith } = application
    if (dice.chance(0.02)) return application.call('forget', ['job'], () => locksmith.forget('job'))
    const method = application.uses('try') ? 'tryOnce' : 'once'
    const options = {
      ...createOptions(application, method === 'tryOnce'),
      [dice.pick(['keepMs', 'everyMs'])]: dice.pick([1, 500, 3_000, 9_000]),
    }
    return runSection(application, method, ['job'], 'exclusive', options, work, (section) =>
      locksmith[method as 'once']('job', options, section),
    )
  },
  lead(application) {
    const options = { ...createOptions(application), waitMs: NEVER, reentrant: false }
    let termCount = 0
    const lead: Work = async (holder) => (++termCount < 4 ? holder.work() : undefined)
    return runSection(application, 'lead', ['leader'], 'exclusive', options, lead, (section) =>
      application.locksmith.lead('leader', options, section),
    )
  },
  webLock: (application) => requestWebLock(application, false),
  steal: (application) => requestWebLock(application, application.dice.chance(0.4)),
  transfer: (application) =>
    hold(application, application.dice.pick([selectMutex, selectNames])(application), (holder) =>
      holder.work().then(() => transfer(application, holder)),
    ),
  owner: async (application) => new Workflow(application).execute(),
  rateLimit: useLimiter,
  async transaction(application) {
    const { dice } = application
    const transaction = new ApplicationTransaction(application)
    const target = dice.chance(0.2) ? selectReadWrite(application, 'read') : dice.pick([selectMutex, selectMutex, selectNames])(application)
    const [beginsFirst, outlivesLock] = [dice.chance(0.2), dice.chance(0.4)]
    if (beginsFirst) await transaction.begin()
    await hold(application, target, async (holder) => {
      if (!beginsFirst) await transaction.begin()
      await holder.work()
      await transaction.guard(holder)
      if (!outlivesLock) await transaction.finish()
    })
    await transaction.finish()
  },
  query(application) {
    const filter = application.dice.chance(0.5) ? {} : { name: selectName(application) }
    return application.call('query', [], () => application.locksmith.query(filter))
  },
  async forceRelease(application) {
    const { dice, locksmith, deployment } = application
    const name = dice.pick(deployment.history.holds.slice(-3))?.request.names[0] ?? 'a'
    if (dice.chance(0.7)) return application.call('forceRelease', [name], () => locksmith.forceRelease(name))
    const holder = (await application.call('query', [name], () => locksmith.query({ name })))?.held[0]
    if (holder === undefined) return undefined
    const call = { ...application.createCall('forceReleaseHolder', [name]), removes: holder }
    return application.record(call, () => locksmith.forceRelease(name, holder), ` for ${holder.label}`)
  },
}

function selectName({ dice, scenario }: Application): string {
  return dice.pick(scenario.names)
}

export function selectMutex(application: Application, name = selectName(application)): Target {
  return { names: [name], share: 'exclusive', lock: application.locksmith.mutex(name) }
}

export function selectSemaphore({ locksmith }: Application, permits: number): Target {
  const lock = locksmith.semaphore('pool', SEMAPHORE_LIMIT)
  return { names: ['pool'], share: permits / SEMAPHORE_LIMIT, lock, extraOptions: { permits } }
}

export function selectReadWrite(application: Application, mode: 'read' | 'write', name = selectName(application)): Target {
  return { names: [name], share: mode === 'read' ? 0 : 'exclusive', lock: application.locksmith.readWriteLock(name)[mode] }
}

export function selectNames(
  { dice, locksmith }: Application,
  names = dice.shuffle(['a', 'b', 'c']).slice(dice.intInRange([0, 1])),
): Target {
  const bind = (method: keyof Target['lock']) => (locksmith[method] as (...args: unknown[]) => any).bind(locksmith, names)
  return {
    names,
    share: 'exclusive',
    lock: { acquire: bind('acquire'), tryAcquire: bind('tryAcquire'), using: bind('using'), tryUsing: bind('tryUsing') },
  }
}

/** Concurrent requests with equal options share a position in the queue, and hand the lock off locally. */
function holdInBurst(application: Application, target: Target): Promise<unknown> {
  if (!application.uses('burst')) return hold(application, target)
  const options = createOptions(application)
  const briefly: Work = (holder) =>
    application.dice.chance(0.2) ? holder.work() : application.process.sleep(application.dice.logUniform(0.01, 20))
  return Promise.all(Array.from({ length: application.dice.intInRange([2, 6]) }, () => hold(application, target, briefly, options)))
}

export async function hold(
  application: Application,
  target: Target,
  doWork = work,
  options = createOptions(application, application.uses('try')),
): Promise<unknown> {
  const { names, share, lock, extraOptions } = target
  const isTry = options.waitMs === 0 && application.dice.chance(0.8)
  const allOptions = { ...options, ...extraOptions }
  if (application.dice.chance(0.5)) {
    const method = isTry ? 'tryUsing' : 'using'
    return runSection(application, method, names, share, options, doWork, (section) => lock[method as 'using'](allOptions, section))
  }
  const method = isTry ? 'tryAcquire' : 'acquire'
  let holder = undefined as Holder | undefined
  await application.request(method, names, share, options, async (request) => {
    const held = await lock[method](allOptions)
    if (held !== null) holder = new Holder(application, request, held)
  })
  if (holder !== undefined) await doWork(holder)
  return holder?.release()
}

/** Makes a request with a callback, whose result is the label of the request, or nothing. */
export function runSection(
  application: Application,
  method: string,
  names: readonly string[],
  share: Share,
  options: Options,
  doWork: Work,
  call: (section: (lock: any) => Promise<any>) => Promise<unknown>,
): Promise<unknown> {
  return application.request(method, names, share, options, async (request) => {
    let holder = undefined as Holder | undefined
    const result = await call(async (lock: HeldLock | null) => {
      if (lock === null) return undefined
      holder = new Holder(application, request, lock)
      await doWork(holder)
      const examinesLoss = holder.hold.lostAtMs < NEVER && application.dice.chance(0.3)
      if (examinesLoss && lock.signal.aborted) holder.hold.hasHandledLoss = true
      holder.finish()
      holder.hold.hasFailed = application.uses('throw', 0.15)
      if (holder.hold.hasFailed) throw APPLICATION_ERROR
      return returnsNothing(request) ? undefined : request.label
    })
    if (holder !== undefined) holder.hold.isReleased = holder.lock.state === 'released' && application.isRunning
    return result
  })
}

function requestWebLock(application: Application, steal: boolean): Promise<unknown> {
  const { dice, scenario, locksmith } = application
  const name = selectName(application)
  const mode = steal ? 'exclusive' : dice.pick(['exclusive', 'shared'] as const)
  const ifAvailable = !steal && application.uses('try')
  const signal = steal || ifAvailable ? undefined : createOptions(application).signal
  const options = { ttlMs: scenario.leasesMs[0] as number, waitMs: steal || ifAvailable ? 0 : NEVER, signal }
  return runSection(application, steal ? 'steal' : 'webLock', [name], mode === 'shared' ? 0 : mode, options, work, (section) =>
    locksmith.locks.request(name, { mode, ifAvailable, steal, signal }, section),
  )
}

/** Passes the lock to any process, which may be this one, or may have exited. */
export async function transfer(application: Application, holder: Holder, doWork = work): Promise<void> {
  const { dice, deployment, process } = application
  const { names, share, options } = holder.hold.request
  const serialize = async () => {
    const source = holder.lock.serialize()
    holder.hold.isTransferred = true
    return source
  }
  const serialized = holder.isWorking ? await application.call('serialize', names, serialize) : undefined
  if (serialized === undefined) return
  // The sender stops before it sends the lock. Afterward, it may be paused until the receiver has released it.
  holder.finish()
  const receiver = dice.pick(deployment.applications.slice(-application.scenario.processCount))
  receiver.spawn(process.nowMs + dice.logUniform(0.1, 1_000), async () => {
    let next = undefined as Holder | undefined
    await receiver.request('restore', names, share, { ...options, waitMs: 0, signal: undefined }, async (request) => {
      request.renews = holder.hold
      next = new Holder(receiver, request, await receiver.locksmith.restore(serialized), holder.hold)
    })
    if (next !== undefined) await doWork(next)
    await next?.release()
  })
}
