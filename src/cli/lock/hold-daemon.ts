/** The background process of `halocksmith hold`. It holds the lock until the calling script exits, and kills the script on lock loss. */

import { closeSync, constants, openSync } from 'node:fs'
import { hostname } from 'node:os'
import type { LockTimeoutError } from '../../errors.js'
import { onLockEvent } from '../../events.js'
import type { HeldLock } from '../../locks/held-lock.js'
import { createLocksmith, type Locksmith } from '../../locksmith/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { hasPosixProcesses } from '../../util/platform.js'
import { AbortController, setTimeout } from '../../util/time/native-timers.js'
import type { HoldArgs } from '../args/run-args.js'
import type { HoldReply, HoldRequest } from '../commands/hold.js'
import { EXIT } from '../output/cli-result.js'
import { protectArguments } from '../output/passwords.js'
import { printMessage } from '../output/terminal.js'
import { createBusyResult, printGrants, reportWaiting } from '../output/wait-messages.js'
import { muteRoutineWarnings, muteWarning, printWarnings } from '../output/warnings.js'
import { CallingProcess } from '../process/calling-process.js'
import { Watchdog } from '../process/watchdog.js'
import { FORWARDED_SIGNALS } from '../signals/probe.js'
import { getFileStoreContext, releaseTransferredLock, transferLock } from './lock-transfer.js'
import { CommandLeaseRenewer } from './renewal.js'

/** How often to check whether the script is still running. This is the maximum delay before the lock is released. */
const POLL_INTERVAL_MS = 100

const waitForNextPoll = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS))
const reply = (message: HoldReply): Promise<void> =>
  new Promise((resolve) => process.send?.(message, undefined, undefined, () => resolve()))

async function holdLock({ args, lease, pid, options, isVerbose, isInteractive }: HoldRequest): Promise<void> {
  if (!isInteractive) muteRoutineWarnings()
  const script = new CallingProcess(pid)
  const locksmith = createLocksmith(ALL_STORES, options)
  protectArguments([args.name, options.prefix ?? ''])
  // Not earlier, because `hold` has printed the warnings about the options.
  printWarnings()
  if (isVerbose) printGrants()
  onLockEvent('halocksmith:waiting', () => void reportWaiting(locksmith, args.name, isInteractive))
  try {
    if (await isHeldByScript(locksmith, args, pid)) return await reply({ result: { code: EXIT.success } })
    const acquireOptions = {
      ttlMs: lease.leaseMs,
      metadata: { script: String(pid) },
      ...(args.waitMs !== undefined && { waitMs: args.waitMs }),
    }
    const lock = await acquire(locksmith, args, { ...acquireOptions, signal: createAbandonSignal(script) })
    const fileStore = getFileStoreContext(options, locksmith)
    const transferred = fileStore && (await transferLock(lock, fileStore))
    const renewer = new CommandLeaseRenewer(lock, lease)
    if (!(await renewer.waitUntilReady()))
      return await reply({ result: { code: EXIT.lost, message: (lock.signal.reason as Error).message } })
    // Start the watchdog before the script continues, because this process can be killed at any time.
    const watchdog = new Watchdog(args.graceMs, undefined, transferred)
    watchdog.watch(pid)
    if (await confirmAcquired()) await superviseScript(lock, renewer, watchdog, script)
    else watchdog.dismiss()
    renewer.stop()
    await releaseTransferredLock(lock)
  } catch (error) {
    await reply(toFailureReply(error, args, locksmith))
  } finally {
    await locksmith.close()
    if (process.connected) process.disconnect()
  }
}

/** Whether the script already holds the lock. As with flock(1), it may lock again; otherwise it would deadlock with itself. */
async function isHeldByScript(locksmith: Locksmith, { name, mode }: HoldArgs, pid: number): Promise<boolean> {
  const { held } = await locksmith.query({ name }).catch(() => ({ held: [] }))
  const ownLocks = held.filter(({ host, metadata }) => host === hostname() && metadata?.script === String(pid))
  return ownLocks.some((holder) => holder.mode === 'exclusive' || mode !== 'exclusive')
}

function acquire(locksmith: Locksmith, { name, mode, slots }: HoldArgs, acquireOptions: object): Promise<HeldLock> {
  if (mode === 'slots') return locksmith.semaphore(name, slots).acquire(acquireOptions)
  return mode === 'shared' ? locksmith.readWriteLock(name).read.acquire(acquireOptions) : locksmith.acquire(name, acquireOptions)
}

/** Returns a signal that aborts when `hold` disconnects or the script exits. */
function createAbandonSignal(script: CallingProcess): AbortSignal {
  const controller = new AbortController()
  process.once('disconnect', () => controller.abort())
  const poll = async (): Promise<void> => {
    while (process.connected && script.isRunning) await waitForNextPoll()
    controller.abort()
  }
  void poll()
  return controller.signal
}

/** Reports success to `hold`. Resolves to whether `hold` acknowledged the report. */
function confirmAcquired(): Promise<boolean> {
  return new Promise((resolve) => {
    process.once('message', () => resolve(true)).once('disconnect', () => resolve(false))
    void reply({ result: { code: EXIT.success } })
  })
}

/** Holds the lock until the script and its foreground children have exited. Terminates them if the lock is lost. */
async function superviseScript(lock: HeldLock, renewer: CommandLeaseRenewer, watchdog: Watchdog, script: CallingProcess): Promise<void> {
  redirectStderr('/dev/null')
  let lossReason: string | undefined
  const onLoss = () => {
    lossReason ??= (lock.signal.reason as Error).message
  }
  // The lock may have been lost while `hold` acknowledged it.
  if (lock.signal.aborted) onLoss()
  else lock.signal.addEventListener('abort', onLoss)
  void renewer.renewUntilStopped().then((isFailing) => {
    if (isFailing) lossReason ??= `lock ${JSON.stringify(lock.name)} could not be renewed and is about to expire`
  })
  while (lossReason === undefined && script.isRunning) await waitForNextPoll()
  for (let orphans = script.foregroundChildren; lossReason === undefined && orphans.length > 0; orphans = script.foregroundChildren) {
    watchdog.watch(...orphans)
    await waitForNextPoll()
  }
  if (lossReason === undefined) return watchdog.dismiss()
  muteWarning('LOCK_LOST')
  redirectStderr(`/proc/${script.pid}/fd/2`)
  printMessage(`terminating the script: ${lossReason}`)
  redirectStderr('/dev/null')
  await watchdog.stop()
}

/** Reopens stderr, because a reader of the script's stderr pipe sees no EOF while it is open here. The file gets the lowest free fd, 2. */
function redirectStderr(path: string): void {
  // On Windows, stderr is a pipe to `hold`, not to the script.
  if (!hasPosixProcesses()) return
  closeSync(2)
  try {
    openSync(path, constants.O_WRONLY | constants.O_APPEND | constants.O_NONBLOCK | constants.O_NOCTTY)
  } catch {
    openSync('/dev/null', 'w')
  }
}

function toFailureReply(error: unknown, args: HoldArgs, locksmith: Locksmith): HoldReply {
  const { code, option, message } = error as LockTimeoutError & { option?: string }
  return code === 'LOCK_TIMEOUT'
    ? { result: createBusyResult(args, error as LockTimeoutError, locksmith) }
    : { error: { code, option, message } }
}

// A supervisor such as systemd sends SIGTERM to all processes at once. The script needs the lock until it has finished shutting down.
for (const signal of FORWARDED_SIGNALS) process.on(signal, () => {})
process.removeAllListeners('warning')
process.once('message', (request) => void holdLock(request as HoldRequest))
