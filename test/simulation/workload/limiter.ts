/** What an application does with its rate limiter. */

import type { Locksmith } from '../../../src/index.js'
import type { ControllableRateLimiter, RateLimiterOptions } from '../../../src/rate-limit/index.js'
import { type LimitedCall, NEVER } from '../history.js'
import type { Package } from '../world/package.js'
import type { Application } from './application.js'
import { APPLICATION_ERROR } from './holder.js'
import { createOptions } from './options.js'

const NAME = 'api'
const QUOTA_NAMES = [`${NAME}:calls`, `${NAME}:weight`]

const halt = (): Promise<never> => new Promise(() => {})

export function createLimiter({ createRateLimiter }: Package, locksmith: Locksmith, options: RateLimiterOptions): ControllableRateLimiter {
  return createRateLimiter(locksmith, NAME, options)
}

export function useLimiter(application: Application): Promise<unknown> {
  if (application.uses('pause', 0.05)) return pause(application)
  if (application.uses('status', 0.2)) return readStatus(application)
  const { dice } = application
  return Promise.all(Array.from({ length: dice.intInRange([1, 3]) }, () => callOnce(application, 2_000, 1)))
}

/** Makes concurrent calls, which are short. */
export function callInBurst(application: Application, callCount: number): Promise<unknown> {
  const { dice, process } = application
  const spreadMs = dice.pick([0, 20, 500])
  const call = () => process.sleep(dice.between(0, spreadMs)).then(() => callOnce(application, 300, 0.05))
  const status = application.uses('status') ? process.sleep(dice.between(0, 1_000)).then(() => readStatus(application)) : undefined
  return Promise.all([status, ...Array.from({ length: callCount }, call)])
}

/** Makes calls in the same turn, so that their permits usually move to the same pool. */
export function callTogether(application: Application, callCount: number, maxWorkMs: number): Promise<unknown> {
  return Promise.all(Array.from({ length: callCount }, () => callOnce(application, maxWorkMs, 0.3)))
}

/** Frees the quota and ends a pause, as the command `reset` does. */
export function reset(application: Application): Promise<unknown> {
  const release = (name: string) => {
    const call = application.createCall('forceRelease', [name])
    application.deployment.history.resets.push(call)
    return application.record(call, () => application.locksmith.forceRelease(name), '')
  }
  return Promise.all(QUOTA_NAMES.map(release))
}

/** Records the holders of each quota, as the result of a call. */
export async function countHolders(application: Application): Promise<void> {
  for (const name of QUOTA_NAMES)
    await application.call('listPermits', [name], async () => (await application.locksmith.query({ name })).held)
}

/** @param disruptionRate scales the probability that the callback blocks the event loop, pauses the limiter or is killed */
export async function callOnce(application: Application, maxWorkMs: number, disruptionRate: number): Promise<void> {
  const { dice, process, deployment, limiter } = application
  const { waitMs, signal, priority } = createOptions(application, application.uses('try'))
  const weight = dice.pick([0, 1, 1, 1, 1, 2, 2, 5, 5])
  const method = waitMs === 0 && dice.chance(0.8) ? 'tryUsing' : 'using'
  const times = { abortedAtMs: NEVER, startMs: NEVER, endMs: NEVER }
  const call: LimitedCall = { ...application.createCall(`limiter.${method}`, [NAME]), ...times, weight, waitMs }
  deployment.history.limitedCalls.push(call)
  signal?.addEventListener('abort', () => {
    call.abortedAtMs = process.nowMs
    if (Math.min(call.startMs, call.settledAtMs) === NEVER) application.log(call, 'is aborted')
  })
  const work = async () => {
    // The turn in which a process is killed runs to its end, but sends nothing.
    if (!process.isAlive) await halt()
    if (call.startMs < NEVER) deployment.history.crashes.push(`${call.label} starts twice`)
    call.startMs = process.nowMs
    call.isPreempted = process.preemptions.some(({ fromMs }) => fromMs >= process.turnStartMs)
    application.log(call, 'STARTS')
    if (
      application.isRunning &&
      process.nowMs < application.scenario.faultsEndMs &&
      application.uses('killAtStart', 0.2 * disruptionRate)
    ) {
      deployment.replace(application, 'kill')
      await halt()
    }
    if (application.uses('block', 0.1 * disruptionRate)) process.stall('pause', dice.logUniform(1, 3_000))
    if (dice.chance(0.9)) await process.sleep(dice.logUniform(1, application.uses('longWork', 0.1) ? 5 * maxWorkMs : maxWorkMs))
    if (application.uses('pause', 0.05 * disruptionRate)) await pause(application)
    call.endMs = process.nowMs
    application.log(call, 'ENDS')
    if (application.uses('throw', 0.15)) throw APPLICATION_ERROR
    return call.label
  }
  const actualWeight = () => {
    call.actualWeight = dice.pick([undefined, 0, 0, 1, 1, 2, 3, 6, 15])
    application.log(call, `has the actual weight ${call.actualWeight}`)
    return call.actualWeight
  }
  const options = {
    weight,
    priority,
    signal,
    waitMs,
    ...(application.uses('actualWeight', 0.6) && { actualWeight }),
  }
  await application.record(
    call,
    () => limiter[method as 'using'](options, work),
    process.world.log ? ` with ${JSON.stringify(options)}` : '',
  )
}

export async function pause(application: Application, minMs = 30, maxMs = 10_000): Promise<void> {
  const { dice, deployment, limiter } = application
  const call = { ...application.createCall('pause', [NAME]), durationMs: Math.ceil(dice.logUniform(minMs, maxMs)) }
  deployment.history.pauses.push(call)
  await application.record(call, () => limiter.pause(call.durationMs), ` for ${call.durationMs} ms`)
}

export async function readStatus(application: Application): Promise<void> {
  await application.call('status', [NAME], () => application.limiter.status())
}
