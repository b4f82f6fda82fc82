/** `halocksmith run`: a command under a lock. */

import type { LockTimeoutError } from '../errors.js'
import { onLockEvent } from '../events.js'
import type { HeldLock } from '../locks/held-lock.js'
import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { monotonicMs } from '../util/node.js'
import { busy, tellWait } from './busy.js'
import { Child } from './child.js'
import { showDuration } from './duration.js'
import { EXIT } from './exit-codes.js'
import { type LeaseTerms, leaseTerms, Renewal } from './lease.js'
import { leave, signalToLeave } from './leaving.js'
import { mute } from './notices.js'
import type { Parsed } from './options.js'
import { endedBy, type Outcome } from './outcome.js'
import { type Folder, folderFor, keepWhileStopped, passOn, releasePassed } from './passed-on.js'
import { type Plan, readPlan } from './plan.js'
import { prepare } from './starter.js'
import { say } from './terminal.js'

/** The plan, in terms of the library. */
interface Terms extends Plan {
  readonly lease: LeaseTerms
  readonly claim: { readonly ttlMs: number; readonly waitMs?: number }
  /** Undefined: the lock is on a server. */
  readonly folder: Folder | undefined
}

export async function run(locksmith: Locksmith, parsed: Parsed, options: LocksmithOptions): Promise<Outcome> {
  const plan = readPlan(parsed)
  const { ttlMs, graceMs, waitMs } = plan
  const lease = leaseTerms(ttlMs, graceMs)
  prepare()
  const stop = onLockEvent('halocksmith:waiting', () => void tellWait(locksmith, plan.name))
  try {
    const claim = { ttlMs: lease.leaseMs, ...(waitMs !== undefined && { waitMs }) }
    return await runAs(locksmith, { ...plan, lease, claim, folder: folderFor(options, locksmith) })
  } catch (error) {
    if ((error as { code?: string }).code === 'LOCK_TIMEOUT') return busy(plan, error as LockTimeoutError)
    throw error
  } finally {
    stop()
  }
}

function runAs(locksmith: Locksmith, plan: Terms): Promise<Outcome> {
  const { name, claim } = plan
  const work = async (lock: HeldLock) => {
    try {
      return await runUnder(lock, plan)
    } finally {
      if (plan.folder !== undefined) await releasePassed(lock)
    }
  }
  switch (plan.mode) {
    case 'alone':
      return locksmith.using(name, claim, work)
    case 'slots':
      return locksmith.semaphore(name, plan.slots).using(claim, work)
    case 'shared':
      return locksmith.readWriteLock(name).read.using(claim, work)
    case 'once':
      return runOnce(locksmith, plan)
    case 'lead':
      return keepRunning(locksmith, plan)
  }
}

/**
 * For `--once` and `--every`: skips the command if it runs elsewhere. If it may wait, it waits for the end there, and runs the command if
 * it failed.
 */
async function runOnce(locksmith: Locksmith, plan: Terms): Promise<Outcome> {
  const { name, keepMs, everyMs, claim } = plan
  // With `--every`, wait by default: the machine that runs the command may fail in the middle.
  const { waitMs = everyMs === undefined ? 0 : Number.POSITIVE_INFINITY } = plan
  const startedMs = monotonicMs()
  let own: Outcome | undefined
  const work = async (lock: HeldLock) => {
    own = await runUnder(lock, plan)
    // The error tells the others that the command has failed, and one of them runs it.
    if (own.code !== EXIT.done) throw new Error(`the command ended with code ${own.code}`)
  }
  // This ends: after each failure elsewhere, one process fewer asks.
  for (;;) {
    const spentMs = monotonicMs() - startedMs
    const leftMs = Math.max(0, Math.round(waitMs - spentMs))
    const counts = everyMs === undefined ? { keepMs } : { everyMs: Math.max(1, Math.round(everyMs - spentMs)) }
    try {
      if (waitMs > 0) await locksmith.once(name, { ...claim, waitMs: leftMs, ...counts }, work)
      else await locksmith.tryOnce(name, { ...claim, ...counts }, work)
      break
    } catch (error) {
      if (own !== undefined) break
      if ((error as { code?: string }).code !== 'LOCK_ONCE_FAILED') throw error
    }
  }
  const now = waitMs > 0 ? 'another process has run it' : 'another process runs it now'
  const countsMs = everyMs ?? keepMs
  const before = countsMs > 0 ? `, or has done so in the last ${showDuration(countsMs)}` : ''
  return own ?? { code: EXIT.done, message: `skipped ${JSON.stringify(name)}: ${now}${before}` }
}

async function keepRunning(locksmith: Locksmith, plan: Terms): Promise<Outcome> {
  let outcome: Ending = { code: EXIT.done }
  // After a loss, lead() goes on by itself. This loop is for a command that was ended in time, before its lock was lost.
  do {
    await locksmith.lead(plan.name, plan.claim, async (lock) => {
      outcome = await runUnder(lock, plan)
      // Somebody has asked the service to end, so don't start it again.
      if (outcome.wasStopped && outcome.askedToEnd !== undefined) leave(outcome.askedToEnd)
    })
  } while (outcome.wasStopped && signalToLeave() === undefined)
  return outcome
}

/** How a command under a lock has ended. */
interface Ending extends Outcome {
  /** The command was ended, or not started, because the lock was lost or about to be. */
  readonly wasStopped?: boolean
  /** The last signal that asked the command to end. */
  readonly askedToEnd?: NodeJS.Signals | undefined
}

async function runUnder(lock: HeldLock, { name, command, graceMs, lease, folder }: Terms): Promise<Ending> {
  const passed = folder && (await passOn(lock, folder))
  const renewal = new Renewal(lock, lease)
  const loss = () => (lock.signal.reason as Error).message
  if (!(await renewal.begin())) return { code: EXIT.lost, message: `the command was not started: ${loss()}`, wasStopped: true }
  const leavingBy = signalToLeave()
  if (leavingBy !== undefined) return endedBy(leavingBy)
  let stopped: Promise<void> | undefined
  const env = { HALOCKSMITH_NAME: name, HALOCKSMITH_TOKEN: String(lock.fencingToken) }
  const child = new Child(
    command,
    env,
    graceMs,
    tellOnce(() => stopped === undefined),
    passed,
  )
  const stop = (reason: string) => {
    if (stopped !== undefined) return
    mute('LOCK_LOST')
    say(`ending the command: ${reason}`)
    stopped = child.stop()
  }
  const onLoss = () => stop(loss())
  const stopNoLonger = folder && keepWhileStopped(lock)
  lock.signal.addEventListener('abort', onLoss, { once: true })
  void renewal.keep().then((isFailing) => isFailing && stop(`the lock ${JSON.stringify(name)} can't be renewed, and would be lost soon`))
  const ended = await child.ended
  renewal.end()
  stopNoLonger?.()
  lock.signal.removeEventListener('abort', onLoss)
  if (ended.failure !== undefined) return { code: ended.code, message: `${command[0]}: ${ended.failure}` }
  // Wait for what the command has started, which may still run.
  await stopped
  // A command of another user can't be ended. If the server came back while it ran on, the lock was never lost.
  if (stopped === undefined || (child.isForeign && lock.state === 'held')) return ended
  return { code: EXIT.lost, wasStopped: true, askedToEnd: child.askedToEnd }
}

/** Says why the command does not end: once while the lock is kept, and once when it may be lost. */
function tellOnce(isHeld: () => boolean): (reason: string) => void {
  const told = new Set<string>()
  return (reason) => {
    const then = isHeld() ? 'the lock is kept until it has ended' : 'it runs on, and others may enter beside it'
    if (!told.has(then)) say(`${reason}: ${then}`)
    told.add(then)
  }
}
