/** `halocksmith run`: a command under a lock. */

import type { LockTimeoutError } from '../../errors.js'
import { onLockEvent } from '../../events.js'
import type { HeldLock } from '../../locks/held-lock.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { monotonicMs } from '../../util/time/native-timers.js'
import { formatDuration } from '../args/duration.js'
import type { ParsedArgs } from '../args/options.js'
import { parseRunArgs, type RunArgs } from '../args/run-args.js'
import {
  extendLeaseOnSuspend,
  type FileStoreContext,
  getFileStoreContext,
  releaseTransferredLock,
  transferLock,
} from '../lock/lock-transfer.js'
import { CommandLeaseRenewer, computeLeaseTerms, type LeaseTerms } from '../lock/renewal.js'
import { createBusyResult, reportWaiting } from '../output/busy-messages.js'
import { type CliResult, createSignalResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { printMessage } from '../output/terminal.js'
import { muteWarning } from '../output/warnings.js'
import { ChildCommand } from '../process/child-command.js'
import { prestartCommandThread } from '../process/spawn.js'
import { getShutdownSignal, shutDown } from '../signals/shutdown.js'

/** The plan, in terms of the library. */
interface RunContext extends RunArgs {
  readonly lease: LeaseTerms
  readonly acquireOptions: { readonly ttlMs: number; readonly waitMs?: number }
  /** Undefined: the lock is on a server. */
  readonly fileStore: FileStoreContext | undefined
}

export async function runCommand(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const plan = parseRunArgs(parsed)
  const { ttlMs, graceMs, waitMs } = plan
  const lease = computeLeaseTerms(ttlMs, graceMs)
  prestartCommandThread()
  const stop = onLockEvent('halocksmith:waiting', () => void reportWaiting(locksmith, plan.name))
  try {
    const claim = { ttlMs: lease.leaseMs, ...(waitMs !== undefined && { waitMs }) }
    return await runAs(locksmith, { ...plan, lease, acquireOptions: claim, fileStore: getFileStoreContext(options, locksmith) })
  } catch (error) {
    if ((error as { code?: string }).code === 'LOCK_TIMEOUT') return createBusyResult(plan, error as LockTimeoutError)
    throw error
  } finally {
    stop()
  }
}

function runAs(locksmith: Locksmith, plan: RunContext): Promise<CliResult> {
  const { name, acquireOptions: claim } = plan
  const work = async (lock: HeldLock) => {
    try {
      return await runUnder(lock, plan)
    } finally {
      if (plan.fileStore !== undefined) await releaseTransferredLock(lock)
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
async function runOnce(locksmith: Locksmith, plan: RunContext): Promise<CliResult> {
  const { name, keepMs, everyMs, acquireOptions: claim } = plan
  // With `--every`, wait by default: the machine that runs the command may fail in the middle.
  const { waitMs = everyMs === undefined ? 0 : Number.POSITIVE_INFINITY } = plan
  const startedMs = monotonicMs()
  let own: CliResult | undefined
  const work = async (lock: HeldLock) => {
    own = await runUnder(lock, plan)
    // The error tells the others that the command has failed, and one of them runs it.
    if (own.code !== EXIT.success) throw new Error(`the command ended with code ${own.code}`)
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
  const before = countsMs > 0 ? `, or has done so in the last ${formatDuration(countsMs)}` : ''
  return own ?? { code: EXIT.success, message: `skipped ${JSON.stringify(name)}: ${now}${before}` }
}

async function keepRunning(locksmith: Locksmith, plan: RunContext): Promise<CliResult> {
  let outcome: RunResult = { code: EXIT.success }
  // After a loss, lead() goes on by itself. This loop is for a command that was ended in time, before its lock was lost.
  do {
    await locksmith.lead(plan.name, plan.acquireOptions, async (lock) => {
      outcome = await runUnder(lock, plan)
      // Somebody has asked the service to end, so don't start it again.
      if (outcome.wasStopped && outcome.terminationSignal !== undefined) shutDown(outcome.terminationSignal)
    })
  } while (outcome.wasStopped && getShutdownSignal() === undefined)
  return outcome
}

/** How a command under a lock has ended. */
interface RunResult extends CliResult {
  /** The command was ended, or not started, because the lock was lost or about to be. */
  readonly wasStopped?: boolean
  /** The last signal that asked the command to end. */
  readonly terminationSignal?: NodeJS.Signals | undefined
}

async function runUnder(lock: HeldLock, { name, command, graceMs, lease, fileStore: folder }: RunContext): Promise<RunResult> {
  const passed = folder && (await transferLock(lock, folder))
  const renewal = new CommandLeaseRenewer(lock, lease)
  const loss = () => (lock.signal.reason as Error).message
  if (!(await renewal.waitUntilReady())) return { code: EXIT.lost, message: `the command was not started: ${loss()}`, wasStopped: true }
  const leavingBy = getShutdownSignal()
  if (leavingBy !== undefined) return createSignalResult(leavingBy)
  let stopped: Promise<void> | undefined
  const env = { HALOCKSMITH_NAME: name, HALOCKSMITH_TOKEN: String(lock.fencingToken) }
  const child = new ChildCommand(
    command,
    env,
    graceMs,
    tellOnce(() => stopped === undefined),
    passed,
  )
  const stop = (reason: string) => {
    if (stopped !== undefined) return
    muteWarning('LOCK_LOST')
    printMessage(`ending the command: ${reason}`)
    stopped = child.stop()
  }
  const onLoss = () => stop(loss())
  const stopNoLonger = folder && extendLeaseOnSuspend(lock)
  lock.signal.addEventListener('abort', onLoss, { once: true })
  void renewal
    .renewUntilStopped()
    .then((isFailing) => isFailing && stop(`the lock ${JSON.stringify(name)} can't be renewed, and would be lost soon`))
  const ended = await child.exited
  renewal.stop()
  stopNoLonger?.()
  lock.signal.removeEventListener('abort', onLoss)
  if (ended.failure !== undefined) return { code: ended.code, message: `${command[0]}: ${ended.failure}` }
  // Wait for what the command has started, which may still run.
  await stopped
  // A command of another user can't be ended. If the server came back while it ran on, the lock was never lost.
  if (stopped === undefined || (child.belongsToOtherUser && lock.state === 'held')) return ended
  return { code: EXIT.lost, wasStopped: true, terminationSignal: child.terminationSignal }
}

/** Says why the command does not end: once while the lock is kept, and once when it may be lost. */
function tellOnce(isHeld: () => boolean): (reason: string) => void {
  const told = new Set<string>()
  return (reason) => {
    const then = isHeld() ? 'the lock is kept until it has ended' : 'it runs on, and others may enter beside it'
    if (!told.has(then)) printMessage(`${reason}: ${then}`)
    told.add(then)
  }
}
