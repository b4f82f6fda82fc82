/** Keeps the lock of `halocksmith hold` until a script has ended, and ends the script if the lock is lost. */

import { closeSync, constants, openSync } from 'node:fs'
import { hostname } from 'node:os'
import type { LockTimeoutError } from '../../errors.js'
import { onLockEvent } from '../../events.js'
import type { HeldLock } from '../../locks/held-lock.js'
import { createLocksmith, type Locksmith } from '../../locksmith/locksmith.js'
import { AbortController, setTimeout } from '../../util/time/native-timers.js'
import type { HoldArgs } from '../args/run-args.js'
import type { HoldReply, HoldRequest } from '../commands/hold.js'
import { createBusyResult, reportWaiting } from '../output/busy-messages.js'
import { EXIT } from '../output/exit-codes.js'
import { isTerminal, printMessage } from '../output/terminal.js'
import { printGrants } from '../output/verbose.js'
import { muteWarning, printWarnings } from '../output/warnings.js'
import { CallingProcess } from '../process/calling-process.js'
import { Watchdog } from '../process/watchdog.js'
import { FORWARDED_SIGNALS } from '../signals/probe.js'
import { getFileStoreContext, releaseTransferredLock, transferLock } from './lock-transfer.js'
import { CommandLeaseRenewer } from './renewal.js'

/** How often to look whether the script still runs. The next holder enters so much later at most. */
const LOOK_EVERY_MS = 100

const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS))
const answer = (message: HoldReply): Promise<void> =>
  new Promise((resolve) => process.send?.(message, undefined, undefined, () => resolve()))

async function keep({ plan, lease, pid, options, isVerbose }: HoldRequest): Promise<void> {
  const script = new CallingProcess(pid)
  const locksmith = createLocksmith(options)
  if (isVerbose) printGrants()
  onLockEvent('halocksmith:waiting', () => void reportWaiting(locksmith, plan.name))
  try {
    if (await hasIt(locksmith, plan, pid)) return await answer({ outcome: { code: EXIT.success } })
    const claim = { ttlMs: lease.leaseMs, metadata: { script: String(pid) }, ...(plan.waitMs !== undefined && { waitMs: plan.waitMs }) }
    const lock = await acquire(locksmith, plan, { ...claim, signal: unlessLeft(script) })
    const folder = getFileStoreContext(options, locksmith)
    const passed = folder && (await transferLock(lock, folder))
    const renewal = new CommandLeaseRenewer(lock, lease)
    if (!(await renewal.waitUntilReady()))
      return await answer({ outcome: { code: EXIT.lost, message: (lock.signal.reason as Error).message } })
    // The guardian comes before the script goes on, because this process can be killed at any moment.
    const guardian = new Watchdog(plan.graceMs, undefined, passed)
    guardian.watch(pid)
    if (await isTaken()) await stay(lock, renewal, guardian, script)
    else guardian.dismiss()
    renewal.stop()
    await releaseTransferredLock(lock)
  } catch (error) {
    await answer(failureOf(error, plan))
  } finally {
    await locksmith.close()
    if (process.connected) process.disconnect()
  }
}

/** Whether the script has the lock already. As with `flock`, it may ask for it again; otherwise it would wait for itself for ever. */
async function hasIt(locksmith: Locksmith, { name, mode }: HoldArgs, pid: number): Promise<boolean> {
  const { held } = await locksmith.query({ name }).catch(() => ({ held: [] }))
  const own = held.filter(({ host, metadata }) => host === hostname() && metadata?.script === String(pid))
  return own.some((one) => one.mode === 'exclusive' || mode !== 'alone')
}

function acquire(locksmith: Locksmith, { name, mode, slots }: HoldArgs, claim: object): Promise<HeldLock> {
  if (mode === 'slots') return locksmith.semaphore(name, slots).acquire(claim)
  return mode === 'shared' ? locksmith.readWriteLock(name).read.acquire(claim) : locksmith.acquire(name, claim)
}

/** Returns a signal that aborts when nobody waits for the lock any more. */
function unlessLeft(script: CallingProcess): AbortSignal {
  const leaving = new AbortController()
  process.once('disconnect', () => leaving.abort())
  const look = async (): Promise<void> => {
    while (process.connected && script.isRunning) await pause()
    leaving.abort()
  }
  void look()
  return leaving.signal
}

/** Tells the script that it has the lock. Resolves to whether it has heard that. */
function isTaken(): Promise<boolean> {
  return new Promise((resolve) => {
    process.once('message', () => resolve(true)).once('disconnect', () => resolve(false))
    void answer({ outcome: { code: EXIT.success } })
  })
}

/** Keeps the lock until the script has ended, and what it was running. If the lock is lost, ends them. */
async function stay(lock: HeldLock, renewal: CommandLeaseRenewer, guardian: Watchdog, script: CallingProcess): Promise<void> {
  errorsTo('/dev/null')
  let loss: string | undefined
  lock.signal.addEventListener('abort', () => {
    loss ??= (lock.signal.reason as Error).message
  })
  void renewal.renewUntilStopped().then((isFailing) => {
    if (isFailing) loss ??= `the lock ${JSON.stringify(lock.name)} can't be renewed, and would be lost soon`
  })
  while (loss === undefined && script.isRunning) await pause()
  for (let { foregroundChildren: left } = script; loss === undefined && left.length > 0; { foregroundChildren: left } = script) {
    guardian.watch(...left)
    await pause()
  }
  if (loss === undefined) return guardian.dismiss()
  muteWarning('LOCK_LOST')
  errorsTo(`/proc/${script.pid}/fd/2`)
  printMessage(`ending the script: ${loss}`)
  errorsTo('/dev/null')
  await guardian.stop()
}

/**
 * Sends our errors elsewhere. As long as we have the file of the script's errors open, whoever reads it waits for us. The new file gets the
 * number 2, because that is the lowest one that is free.
 */
function errorsTo(path: string): void {
  closeSync(2)
  try {
    openSync(path, constants.O_WRONLY | constants.O_APPEND | constants.O_NONBLOCK | constants.O_NOCTTY)
  } catch {
    openSync('/dev/null', 'w')
  }
}

function failureOf(error: unknown, plan: HoldArgs): HoldReply {
  const { code, option, message } = error as LockTimeoutError & { option?: string }
  return code === 'LOCK_TIMEOUT' ? { outcome: createBusyResult(plan, error as LockTimeoutError) } : { error: { code, option, message } }
}

// systemd, for example, sends SIGTERM to all processes at once. The script may take its time then, and needs the lock until it has ended.
for (const signal of FORWARDED_SIGNALS) process.on(signal, () => {})
process.removeAllListeners('warning')
// Cron would mail each warning that a script waits.
if (!isTerminal(2)) muteWarning('WAITING')
printWarnings()
process.once('message', (task) => void keep(task as HoldRequest))
