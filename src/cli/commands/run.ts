/** `halocksmith run`: runs a command while holding a lock. */

import { isLockError, type LockTimeoutError } from '../../errors.js'
import { onLockEvent } from '../../events.js'
import type { HeldLock } from '../../locks/held-lock.js'
import type { LockDefinition } from '../../locks/lock-definition.js'
import { getResultTtlMs, type Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { TICK_AGE_MS } from '../../options/once.js'
import { systemClock } from '../../util/time/clock.js'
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
import { type CliResult, createSignalResult, EXIT } from '../output/cli-result.js'
import { isTerminal, printMessage } from '../output/terminal.js'
import { createBusyResult, printGrants, reportWaiting } from '../output/wait-messages.js'
import { muteWarning } from '../output/warnings.js'
import { ChildCommand } from '../process/child-command.js'
import { prestartCommandThread } from '../process/spawn.js'
import { getShutdownSignal, shutDown } from '../signals/shutdown.js'
import { describeSkippedJob } from './list.js'

/** The parsed arguments, and the library options derived from them. */
interface RunContext extends RunArgs {
  readonly options: LocksmithOptions
  readonly isVerbose: boolean
  readonly lease: LeaseTerms
  readonly acquireOptions: { readonly ttlMs: number; readonly waitMs?: number }
  /** Undefined unless the store is SQLite. */
  readonly fileStore: FileStoreContext | undefined
}

export async function runCommand(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const args = parseRunArgs(parsed)
  const { ttlMs, graceMs, waitMs } = args
  const lease = computeLeaseTerms(ttlMs, graceMs)
  prestartCommandThread()
  const unsubscribe = onLockEvent('halocksmith:waiting', () => void reportWaiting(locksmith, args.name))
  const isVerbose = parsed.values.verbose === true
  const stopPrintingGrants = isVerbose ? printGrants() : undefined
  try {
    const acquireOptions = { ttlMs: lease.leaseMs, ...(waitMs !== undefined && { waitMs }) }
    const fileStore = getFileStoreContext(options, locksmith)
    return await runInMode(locksmith, { ...args, options, isVerbose, lease, acquireOptions, fileStore })
  } catch (error) {
    if ((error as { code?: string }).code === 'LOCK_TIMEOUT') return createBusyResult(args, error as LockTimeoutError, locksmith)
    throw error
  } finally {
    unsubscribe()
    stopPrintingGrants?.()
  }
}

function runInMode(locksmith: Locksmith, context: RunContext): Promise<CliResult> {
  const { name } = context
  switch (context.mode) {
    case 'exclusive':
      return runAsHolder(locksmith.mutex(name), context)
    case 'slots':
      return runAsHolder(locksmith.semaphore(name, context.slots), context)
    case 'shared':
      return runAsHolder(locksmith.readWriteLock(name).read, context)
    case 'once':
      return runOnce(locksmith, context)
    case 'lead':
      return runAsLeader(locksmith, context)
  }
}

async function runAsHolder(definition: LockDefinition, context: RunContext): Promise<CliResult> {
  let result: CliResult | undefined
  try {
    return await definition.using({ ...context.acquireOptions, throwIfLost: true }, async (lock) => {
      try {
        result = await runWithLock(lock, context)
        return result
      } finally {
        if (context.fileStore !== undefined) await releaseTransferredLock(lock)
      }
    })
  } catch (error) {
    if (result === undefined || !isLockError(error, 'LOCK_LOST')) throw error
    return withLoss(result, error)
  }
}

/** The command may have ended before anything told of the loss. It must not count as a success, and its own failure is not masked. */
function withLoss(result: CliResult, { message }: Error): CliResult {
  return result.code === EXIT.success ? { code: EXIT.lost, message } : result
}

/** Implements `--once` and `--every`. Skips the command if it is running elsewhere, or waits for that run and takes over if it fails. */
async function runOnce(locksmith: Locksmith, context: RunContext): Promise<CliResult> {
  const { name, keepMs, everyMs } = context
  const acquireOptions = { ...context.acquireOptions, throwIfLost: true }
  // `--every` waits by default, because the host that is running the command may fail midway.
  const { waitMs = everyMs === undefined ? 0 : Number.POSITIVE_INFINITY } = context
  const calledAtMs = systemClock.now()
  let ownResult: CliResult | undefined
  const callback = async (lock: HeldLock) => {
    ownResult = await runWithLock(lock, context)
    // Throwing reports the failure to the waiters, one of which then runs the command.
    if (ownResult.code !== EXIT.success) throw new Error(`the command exited with code ${ownResult.code}`)
  }
  // The loop terminates, because each failure elsewhere removes one contender.
  for (;;) {
    const remainingMs = Math.max(0, Math.round(calledAtMs + waitMs - systemClock.now()))
    // The schedule counts from the first attempt, not from a retry.
    const period = everyMs === undefined ? { keepMs } : { everyMs, [TICK_AGE_MS]: systemClock.now() - calledAtMs }
    try {
      if (waitMs > 0) await locksmith.once(name, { ...acquireOptions, ...period, waitMs: remainingMs }, callback)
      else await locksmith.tryOnce(name, { ...acquireOptions, ...period }, callback)
      break
    } catch (error) {
      if (ownResult !== undefined) return isLockError(error, 'LOCK_LOST') ? withLoss(ownResult, error) : ownResult
      const { code, cause } = error as { code?: string; cause?: unknown }
      if (code !== 'LOCK_ONCE_FAILED') throw error
      // Without a cause, the other run has succeeded, and only its result is unavailable.
      if (cause === undefined) break
    }
  }
  if (ownResult === undefined) await reportSkip(locksmith, context, waitMs > 0)
  return ownResult ?? { code: EXIT.success }
}

/** Cron mails all output of a job, so only a terminal is told about a skip, unless `--verbose` is set. */
async function reportSkip(locksmith: Locksmith, context: RunContext, hasWaited: boolean): Promise<void> {
  const { name, everyMs, keepMs, isVerbose, options } = context
  if (!isVerbose && !isTerminal(2)) return

  // The job was skipped correctly, so a failure of this request is no error.
  const skippedForMs = await getResultTtlMs(locksmith, name).catch(() => 0)
  const details = skippedForMs > 0 ? `. ${describeSkippedJob(name, skippedForMs, options)}` : ''
  const cachedMs = everyMs ?? keepMs
  const recently = cachedMs > 0 ? `, or it succeeded within the last ${formatDuration(cachedMs)}` : ''
  printMessage(`skipped ${JSON.stringify(name)}: another process ${hasWaited ? 'has run it' : 'is running it'}${recently}${details}`)
}

async function runAsLeader(locksmith: Locksmith, context: RunContext): Promise<CliResult> {
  let result: RunResult = { code: EXIT.success }
  // `lead()` reacquires a lost lock by itself. This loop covers a command that was terminated before its lock was lost.
  do {
    await locksmith.lead(context.name, context.acquireOptions, async (lock) => {
      result = await runWithLock(lock, context)
      // The service received a termination signal, so do not restart it.
      if (result.wasStopped && result.terminationSignal !== undefined) shutDown(result.terminationSignal)
    })
  } while (result.wasStopped && getShutdownSignal() === undefined)
  return result
}

interface RunResult extends CliResult {
  /** The command was terminated, or not started, because the lock was lost or about to expire. */
  readonly wasStopped?: boolean
  /** The last termination signal that was received while the command ran. */
  readonly terminationSignal?: NodeJS.Signals | undefined
}

async function runWithLock(lock: HeldLock, context: RunContext): Promise<RunResult> {
  const { name, command, graceMs, lease, fileStore } = context
  const transferred = fileStore && (await transferLock(lock, fileStore))
  const renewer = new CommandLeaseRenewer(lock, lease)
  const getLossReason = () => (lock.signal.reason as Error).message
  if (!(await renewer.waitUntilReady()))
    return { code: EXIT.lost, message: `the command was not started: ${getLossReason()}`, wasStopped: true }
  const shutdownSignal = getShutdownSignal()
  if (shutdownSignal !== undefined) return createSignalResult(shutdownSignal)
  let stopped: Promise<void> | undefined
  const env = { HALOCKSMITH_NAME: name, HALOCKSMITH_TOKEN: String(lock.fencingToken) }
  const onStuck = createStuckReporter(() => stopped === undefined)
  const child = new ChildCommand(context, { env, graceMs, onStuck, transferred })
  const stop = (reason: string) => {
    if (stopped !== undefined) return
    muteWarning('LOCK_LOST')
    printMessage(`terminating the command: ${reason}`)
    stopped = child.stop()
  }
  const onLoss = () => stop(getLossReason())
  const removeSuspendHandler = fileStore && extendLeaseOnSuspend(lock)
  lock.signal.addEventListener('abort', onLoss, { once: true })
  void renewer
    .renewUntilStopped()
    .then((isFailing) => isFailing && stop(`lock ${JSON.stringify(name)} could not be renewed and is about to expire`))
  const exit = await child.exited
  renewer.stop()
  removeSuspendHandler?.()
  lock.signal.removeEventListener('abort', onLoss)
  if (exit.failure !== undefined) return { code: exit.code, message: `${command[0]}: ${exit.failure}` }
  // Wait for the command's descendants, which may still be running.
  await stopped
  // Another user's command cannot be killed. If the store recovered while it kept running, the lock was never lost.
  if (stopped === undefined || (child.belongsToOtherUser && lock.state === 'held')) return exit
  return { code: EXIT.lost, wasStopped: true, terminationSignal: child.terminationSignal }
}

/** Returns a function that prints why the command has not exited: once while the lock is held, and once when it may be lost. */
function createStuckReporter(isHeld: () => boolean): (reason: string) => void {
  const reported = new Set<string>()
  return (reason) => {
    const consequence = isHeld() ? 'Holding the lock until it exits' : 'It is still running, and another process may acquire the lock'
    if (!reported.has(consequence)) printMessage(`${reason}. ${consequence}`)
    reported.add(consequence)
  }
}
