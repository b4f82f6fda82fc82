/** The ways in which readers and writers combine a lock with their guarded transactions. */

import type { Application } from './application.js'
import type { Holder } from './holder.js'
import { hold, selectMutex, selectNames, selectReadWrite, type Target, transfer } from './operations.js'
import { createOptions } from './options.js'
import { ApplicationTransaction } from './transaction.js'

/** Short transactions let many follow each other. */
const MAX_TRANSACTION_MS = 400

export function useGuard(application: Application): Promise<unknown> {
  const { dice } = application
  const kind = dice.pickWeighted({ readers: 3, writers: 3, 'old snapshot': 1, transfer: 2, downgrade: 1 })
  if (kind === 'readers') return holdTogether(application, selectReadWrite(application, 'read'))
  if (kind === 'downgrade') return hold(application, selectReadWrite(application, 'write'), downgradeBeforeCommit)
  const target = selectWriter(application)
  if (kind === 'writers') return holdTogether(application, target)
  return kind === 'transfer' ? hold(application, target, guardAndTransfer) : beginFirst(application, target)
}

function selectWriter(application: Application): Target {
  const { dice } = application
  if (dice.chance(0.15)) return selectNames(application)
  return dice.chance(0.5) ? selectMutex(application) : selectReadWrite(application, 'write')
}

/** Requests with equal options wait locally. A holder without a transaction can hand the lock off to one that has one. */
function holdTogether(application: Application, target: Target): Promise<unknown> {
  const { dice, process } = application
  const options = createOptions(application, application.uses('try'))
  const work = async (holder: Holder) => {
    if (dice.chance(0.15)) await process.sleep(dice.logUniform(0.1, 20))
    else if (dice.chance(0.85) || (await commit(holder))) await transact(holder)
  }
  return Promise.all(Array.from({ length: dice.intInRange([1, 3]) }, () => hold(application, target, work, options)))
}

/** The transaction takes its snapshot before the lock is requested. */
async function beginFirst(application: Application, target: Target): Promise<void> {
  const transaction = new ApplicationTransaction(application)
  await transaction.begin()
  await hold(application, target, (holder) => transaction.guard(holder))
  await transaction.finish(MAX_TRANSACTION_MS)
}

/** Either the receiver of the lock guards a transaction too, or it releases the lock while that of the sender is open. */
async function guardAndTransfer(holder: Holder): Promise<void> {
  const { application } = holder
  if (application.dice.chance(0.3)) await transact(holder).then(() => transfer(application, holder, async () => {}))
  else if (application.dice.chance(0.5) || (await commit(holder))) await transfer(application, holder, transact)
}

/** Readers must wait for the writer's commit. */
async function downgradeBeforeCommit(holder: Holder): Promise<void> {
  const transaction = await beginAndGuard(holder)
  await Promise.all([transaction.finish(MAX_TRANSACTION_MS), holder.isWorking && holder.downgrade()])
}

/** Runs a transaction, which may outlive the hold. */
async function transact(holder: Holder): Promise<void> {
  const { application } = holder
  const transaction = await beginAndGuard(holder)
  const finish = () => transaction.finish(MAX_TRANSACTION_MS)
  if (application.dice.chance(0.5)) await finish()
  else application.spawn(application.process.nowMs, finish)
}

/** Runs a transaction, and resolves to whether another may follow: `guard()` does not keep those of one holder apart. */
async function commit(holder: Holder): Promise<boolean> {
  const transaction = await beginAndGuard(holder)
  await transaction.finish(MAX_TRANSACTION_MS)
  return !transaction.mayCommit
}

/** The holder may lose its lock in between. */
async function beginAndGuard(holder: Holder): Promise<ApplicationTransaction> {
  const { application } = holder
  const transaction = new ApplicationTransaction(application)
  await transaction.begin()
  application.deployment.disturb(application)
  await holder.workInSteps(1, application.dice.logUniform(0.1, 100))
  await transaction.guard(holder)
  return transaction
}
