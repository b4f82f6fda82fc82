/** An application's transaction that calls `guard()`. It ignores the lock's signal, so only the database protects its data. */

import type { Database, Transaction } from '../databases/database.js'
import { type GuardedTransaction, NEVER } from '../history.js'
import { atomically, Connection, type Steps } from '../world/network.js'
import type { Application } from './application.js'
import type { Holder } from './holder.js'

/** After this time, the server rolls the transaction back and resets its connection. */
export const TRANSACTION_LIFETIME_MS = 10_000

export class ApplicationTransaction {
  private readonly connection: Connection
  private readonly database: Database
  private transaction: Transaction | undefined
  private record: GuardedTransaction | undefined
  private beganAtMs = NEVER
  /** The data as the transaction has read it. */
  private commitCounts = new Map<string, number>()

  constructor(private readonly application: Application) {
    this.database = application.deployment.store as Database
    this.connection = new Connection(application.link)
    this.connection.isTransaction = true
  }

  /** After `finish()`: the commit has failed, and may still be executed. */
  get mayCommit(): boolean {
    return this.record?.endMs === NEVER
  }

  async begin(): Promise<void> {
    const { deployment, link, process } = this.application
    link.world.at(process.nowMs + TRANSACTION_LIFETIME_MS, () => {
      this.end(false)
      this.connection.reset()
    })
    await this.send('BEGIN', () => {
      if (!this.connection.isOpenOnServer) return
      this.transaction = this.database.begin()
      this.beganAtMs = link.world.nowMs
      this.commitCounts = new Map(deployment.commitCounts)
    })
  }

  async guard({ hold, lock }: Holder): Promise<void> {
    const { application, transaction, database } = this
    const { halocksmith, history } = application.deployment
    if (transaction === undefined || !database.transactions.has(transaction)) return
    const record = { hold, beganAtMs: this.beganAtMs, calledAtMs: application.process.nowMs, guardedAtMs: NEVER, endMs: NEVER }
    this.record = record
    if (hold.releasedAtMs === NEVER) hold.hasHandledLoss = true
    history.transactions.push(record)
    const execute = <T>(steps: Steps<T>) => this.connection.request('a statement of guard()', steps)
    await application.call('guard', lock.names, async () => {
      await halocksmith.guard(lock, database.toDriverTransaction(transaction, execute))
      record.guardedAtMs = application.process.nowMs
    })
  }

  /** Commits if `guard()` has succeeded, and rolls back otherwise. */
  async finish(maxWorkMs = 2_000): Promise<void> {
    const { process, dice } = this.application
    const isGuarded = (this.record?.guardedAtMs ?? NEVER) < NEVER
    if (isGuarded) await process.sleep(dice.logUniform(0.5, maxWorkMs))
    if (this.transaction !== undefined) await this.send(isGuarded ? 'COMMIT' : 'ROLLBACK', () => this.end(isGuarded))
    this.connection.close()
  }

  /** A failed statement ends the transaction, and the application gives it up. */
  private send(label: string, execute: () => void): Promise<void> {
    return this.connection.request(label, atomically(execute)).catch(() => undefined)
  }

  private end(commits: boolean): void {
    const { transaction, record } = this
    const { deployment, link } = this.application
    const isCommitted = transaction !== undefined && this.database.end(transaction, commits)
    if (record === undefined || record.endMs < NEVER) return
    Object.assign(record, { endMs: link.world.nowMs, isCommitted })
    const { names, label, share } = record.hold.request
    link.world.log?.('db', `the transaction of ${label} ${isCommitted ? 'commits' : 'is rolled back'}`)
    if (!isCommitted || share !== 'exclusive') return
    for (const name of names) {
      record.hasLostUpdate ||= deployment.commitCounts.get(name) !== this.commitCounts.get(name)
      deployment.commitCounts.set(name, (deployment.commitCounts.get(name) ?? 0) + 1)
    }
  }
}
