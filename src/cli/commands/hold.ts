/**
 * `halocksmith hold`: a lock for the rest of a script. It starts the keeper, a process in the background, which gets the lock and has it
 * until the script has ended. This process waits until the keeper has the lock, and tells the script how that went.
 */

import { spawn } from 'node:child_process'
import { join } from 'node:path'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import type { ParsedArgs } from '../args/options.js'
import { type HoldArgs, parseHoldArgs } from '../args/run-args.js'
import { computeLeaseTerms, type LeaseTerms } from '../lock/renewal.js'
import type { CliResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { printMessage } from '../output/terminal.js'
import { getCallerPid, validateHolderPid } from '../process/calling-process.js'
import { sendSignal } from '../process/proc.js'

/** What the keeper is told. */
export interface HoldRequest {
  readonly plan: HoldArgs
  readonly lease: LeaseTerms
  readonly pid: number
  readonly options: LocksmithOptions
  readonly isVerbose: boolean
}

/** What it answers: that it has the lock, or why not. */
export type HoldReply =
  | { readonly outcome: CliResult }
  | { readonly error: { readonly code?: string; readonly option?: string; readonly message: string } }

export async function holdCommand(_: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const plan = parseHoldArgs(parsed)
  const lease = computeLeaseTerms(plan.ttlMs, plan.graceMs)
  const pid = plan.pid ?? getCallerPid(process.argv.slice(2))
  validateHolderPid(pid)
  if (!sendSignal(pid, 0)) printMessage(`process ${pid} belongs to another user, and can't be ended: it would go on if the lock were lost`)
  // Detached, so that it gets no signal that is meant for the script. It has no input or output of the script, so that nobody who reads
  // them waits for it.
  const keeper = spawn(process.execPath, [join(__dirname, '../cli/lock/hold-daemon.js'), plan.name], {
    detached: true,
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  })
  const answer = new Promise<HoldReply>((resolve, reject) => {
    keeper.once('error', reject)
    keeper.once('exit', () => reject(new Error('the process that was to keep the lock has ended')))
    keeper.once('message', (message) => resolve(message as HoldReply))
  })
  const task: HoldRequest = { plan, lease, pid, options, isVerbose: parsed.values.verbose === true }
  keeper.send(task)
  try {
    const given = await answer
    if ('error' in given) throw Object.assign(new Error(given.error.message), given.error)
    // Until the keeper hears this, it releases the lock when this process ends.
    if (given.outcome.code === EXIT.success) await new Promise((resolve) => keeper.send('taken', resolve))
    return given.outcome
  } finally {
    if (keeper.connected) keeper.disconnect()
    keeper.unref()
  }
}
