/** Describes who has a lock, for the errors and warnings of claims that wait for it in vain. */

import { LockTimeoutError } from '../../errors.js'
import { type ClientIdentity, type LockInfo, toHolderInfo } from '../../locks/lock-info.js'
import type { HolderRecord, StoreFilter } from '../../store/store.js'
import { withTimeout } from '../../util/async/timeout.js'
import type { Clock } from '../../util/time/clock.js'
import { getEnclosingLocks } from '../section/lock-context.js'

/** How much longer than `waitMs` a claim may take, to ask who holds the lock. */
const ASKING_MS = 100
/** How many holders of a semaphore are listed. The others are only counted. */
const LISTED = 3
/** Labels and host names are cut off after this many characters, because anybody may have written them. */
const LONGEST_TEXT = 80

export class HolderLookup {
  /** Claims on one name that give up at the same time share one request. */
  private readonly asking = new Map<string, Promise<readonly HolderRecord[]>>()

  constructor(
    private readonly query: (filter: StoreFilter) => Promise<{ held: readonly HolderRecord[] }>,
    private readonly clock: Clock,
    private readonly claimant: ClientIdentity,
  ) {}

  /**
   * Makes the error of a claim that has waited in vain.
   *
   * @param name the name that was busy
   * @param key all names of the claim, joined
   * @param why the end of the message. Default: who has the lock
   */
  async createTimeoutError(name: string, waitMs: number, key: string, why?: string): Promise<LockTimeoutError> {
    const around = new Set(getEnclosingLocks().map(({ id }) => id))
    const held = await this.getHolders(name)
    const who = this.describeHolders(held)
    const nested = held.some(({ id }) => around.has(id)) ? `. ${SELF_DEADLOCK_HINT}` : ''
    const reason = why ?? (who === undefined ? '' : `: ${JSON.stringify(name)} is held by ${who}${nested}`)
    return new LockTimeoutError(`the lock ${JSON.stringify(key)} was busy for ${waitMs} ms${reason}`, {
      key,
      holders: held.map(toHolderInfo),
    })
  }

  /** Who has the lock. Also empty if the server did not answer. */
  getHolders(name: string): Promise<readonly HolderRecord[]> {
    const present = this.asking.get(name)
    if (present !== undefined) return present
    const late = () => new Error('no answer')
    const asked = withTimeout(ASKING_MS, this.clock, this.query({ name, holdersOnly: true }), late)
      .then(
        ({ held }) => held,
        () => [],
      )
      .finally(() => this.asking.delete(name))
    this.asking.set(name, asked)
    return asked
  }

  /**
   * Describes the holders in words. Undefined: there are none.
   *
   * @param withEnd also says until when they have the lock
   */
  describeHolders(held: readonly HolderRecord[], withEnd = false): string | undefined {
    if (held.length === 0) return undefined
    const others = held.length > LISTED ? `, and ${held.length - LISTED} more` : ''
    return (
      held
        .slice(0, LISTED)
        .map((record) => this.one(toHolderInfo(record), withEnd))
        .join(', ') + others
    )
  }

  /** Describes the process that has made a claim, with its label. */
  describeProcess({ label, host = 'an unknown host', pid }: LockInfo): string {
    const process =
      host === this.claimant.host && pid === this.claimant.pid ? 'this very process' : `process ${pid ?? 'unknown'} on ${shown(host)}`
    return `${label === undefined ? '' : `${shown(label)}, `}${process}`
  }

  private one(holder: LockInfo, withEnd: boolean): string {
    const { heldMs = 0, expiresInMs = 0 } = holder
    const end =
      expiresInMs === Number.POSITIVE_INFINITY ? 'until it releases it or ends' : `its lease ends in ${seconds(expiresInMs)} unless renewed`
    return `${this.describeProcess(holder)}, for ${seconds(heldMs)}${withEnd ? ` (${end})` : ''}`
  }
}

export const SELF_DEADLOCK_HINT = 'A claim made inside the section that holds the same lock waits for itself'

function seconds(ms: number): string {
  return ms < 10_000 ? `${(ms / 1_000).toFixed(1)} s` : `${Math.round(ms / 1_000)} s`
}

function shown(text: string): string {
  return JSON.stringify(text.slice(0, LONGEST_TEXT))
}
