/**
 * `halocksmith hold`: a lock for the rest of a script. It starts the keeper, a process in the background, which gets the lock and has it
 * until the script has ended. This process waits until the keeper has the lock, and tells the script how that went.
 */

import { spawn } from 'node:child_process'
import { join } from 'node:path'
import type { Locksmith } from '../locksmith/locksmith.js'
import type { LocksmithOptions } from '../options/locksmith.js'
import { EXIT } from './exit-codes.js'
import { type LeaseTerms, leaseTerms } from './lease.js'
import type { Parsed } from './options.js'
import type { Outcome } from './outcome.js'
import { type HoldPlan, readHold } from './plan.js'
import { sendSignal } from './processes.js'
import { callerOf, checkHolder } from './script.js'
import { say } from './terminal.js'

/** What the keeper is told. */
export interface HoldTask {
  readonly plan: HoldPlan
  readonly lease: LeaseTerms
  readonly pid: number
  readonly options: LocksmithOptions
  readonly isVerbose: boolean
}

/** What it answers: that it has the lock, or why not. */
export type HoldAnswer =
  | { readonly outcome: Outcome }
  | { readonly error: { readonly code?: string; readonly option?: string; readonly message: string } }

export async function hold(_: Locksmith, parsed: Parsed, options: LocksmithOptions): Promise<Outcome> {
  const plan = readHold(parsed)
  const lease = leaseTerms(plan.ttlMs, plan.graceMs)
  const pid = plan.pid ?? callerOf(process.argv.slice(2))
  checkHolder(pid)
  if (!sendSignal(pid, 0)) say(`process ${pid} belongs to another user, and can't be ended: it would go on if the lock were lost`)
  // Detached, so that it gets no signal that is meant for the script. It has no input or output of the script, so that nobody who reads
  // them waits for it.
  const keeper = spawn(process.execPath, [join(__dirname, '../cli/keeper.js'), plan.name], {
    detached: true,
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  })
  const answer = new Promise<HoldAnswer>((resolve, reject) => {
    keeper.once('error', reject)
    keeper.once('exit', () => reject(new Error('the process that was to keep the lock has ended')))
    keeper.once('message', (message) => resolve(message as HoldAnswer))
  })
  const task: HoldTask = { plan, lease, pid, options, isVerbose: parsed.values.verbose === true }
  keeper.send(task)
  try {
    const given = await answer
    if ('error' in given) throw Object.assign(new Error(given.error.message), given.error)
    // Until the keeper hears this, it releases the lock when this process ends.
    if (given.outcome.code === EXIT.done) await new Promise((resolve) => keeper.send('taken', resolve))
    return given.outcome
  } finally {
    if (keeper.connected) keeper.disconnect()
    keeper.unref()
  }
}
