/** Checks what docs/workflows.md promises, against the entries of carts.mjs. */

import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createLocksmith } from '../../src/index.js'
import { until } from '../support/util/until.js'
import type { Checks } from './checks.js'
import type { Fleet } from './fleet.js'
import type { Entry } from './journal.js'

/** The longest interval at which a handle checks its lock, which is SQLite's, and time for a busy machine. */
const NOTICE_MS = 4_000 + 2_000
/** Also covers a transaction of a killed process on MongoDB. */
const DRAIN_MS = 120_000
/** A timeout, the provider's failure, the step after one that has failed for good, and a release beside an attempt that is getting the lock. */
const EXPECTED_FAILURE = /aborted|timed out|planned failure|^child .* failed|is still acquiring it/
const UNCONFIRMED_RELEASE = 'The store did not confirm the release'

const select = (entries: readonly Entry[], type: string) => entries.filter((entry) => entry.type === type)

/** Returns the requests of the runs that have not ended. A process that was killed may not have sent its last request. */
function findOpenRuns(entries: readonly Entry[]): Entry[] {
  const getRuns = (type: string) => new Set(select(entries, type).map(({ run }) => run))
  const [begun, ended] = [getRuns('attempt'), getRuns('run ended')]
  const killed = new Set(select(entries, 'kill').map(({ id }) => id))
  return select(entries, 'run requested').filter(({ id, run }) => !ended.has(run) && (begun.has(run) || !killed.has(id)))
}

/** When the fleet is about to close, lets all runs end, and records the locks that are left. */
export async function drainRuns({ journal, settings, prefix }: Fleet, closing: AbortSignal): Promise<void> {
  if (!closing.aborted) await once(closing, 'abort')
  const waitFor = (description: string, condition: (entries: readonly Entry[]) => boolean) =>
    until(() => condition(journal.read()), { description, timeoutMs: DRAIN_MS, intervalMs: 500 }).catch(({ message }) =>
      journal.write('violation', { text: message }),
    )
  // Even a short test has the cases that the checks are about.
  await waitFor(
    'a step fails for good, and an attempt tries to write after its run',
    (entries) => entries.some(({ type, step }) => type === 'gave up' && step === 'pay') && findLateWrites(entries, NOTICE_MS).length > 0,
  )
  writeFileSync(join(settings.dir, 'draining'), '')
  await waitFor('every run ends', (entries) => findOpenRuns(entries).length === 0)
  const locksmith = createLocksmith({ ...settings.store, prefix, onWarning() {} })
  const { held } = await locksmith.query().finally(() => locksmith.close())
  // The provisional lock of an attempt that was canceled or killed expires within seconds. The lease of a run lasts ten minutes.
  for (const { name, owner, expiresInMs = 0 } of held) if (expiresInMs > 10_000) journal.write('lock left', { name, run: owner })
}

/** Returns the writes that began more than `afterMs` after their run had ended. */
function findLateWrites(entries: readonly Entry[], afterMs: number): Entry[] {
  const ends = select(entries, 'run ended')
  return select(entries, 'writing').filter(({ run, atMs }) => ends.some((end) => end.run === run && end.atMs + afterMs < atMs))
}

export function checkWorkflow(checks: Checks): void {
  const entries = checks.select('run requested', 'attempt', 'writing', 'run ended', 'kill')
  for (const entry of findOpenRuns(entries)) checks.fail('a run did not end', entry)
  for (const entry of checks.select('lock left')) checks.fail('a lock was left after the last step', entry)
  checkOrderOfWrites(checks)
  checkLateWrites(checks, entries)

  // No lease expires and no lock is force-released, so a run has one hold, which lasts until its release.
  const writes = checks.select('writing')
  for (const write of writes) {
    const first = writes.find(({ run }) => run === write.run) as Entry
    if (write.token !== first.token) checks.fail('a run had two holds', first, write)
  }
  const releases = checks.select('attempt').filter(({ step }) => step === 'release')
  const isBeforeRelease = ({ run, atMs }: Entry) => !releases.some((release) => release.run === run && release.atMs <= atMs)
  for (const entry of [...checks.select('refused'), ...checks.select('attempt failed').filter(({ code }) => code === 'LOCK_LOST')])
    if (isBeforeRelease(entry) && !checks.isDisturbed(entry)) checks.fail('a run lost its lock before its release', entry)
  for (const write of writes) {
    const previous = writes.findLast(({ name, run, atMs }) => name === write.name && run !== write.run && atMs < write.atMs)
    const isNext = previous !== undefined && (previous.token as number) < (write.token as number)
    if (isNext && isBeforeRelease({ ...previous, atMs: write.atMs })) checks.fail('two runs held one cart', previous, write)
  }
  // An attempt of the release that has timed out continues, and can release the lock between the two requests of the next attempt.
  const succeeded = new Set(checks.select('run ended').map(({ job }) => job))
  const isOvertaken = ({ run, atMs, text }: Entry) =>
    text === UNCONFIRMED_RELEASE && releases.some((release) => release.run === run && release.atMs < atMs && succeeded.has(release.job))
  for (const entry of checks.select('attempt failed'))
    if (!EXPECTED_FAILURE.test(`${entry.text}`) && entry.code !== 'LOCK_LOST' && !isOvertaken(entry) && !checks.isDisturbed(entry))
      checks.fail('an attempt failed without a reason', entry)
}

/** In the order in which the database applied them, the writes of one run are never interrupted by those of another. */
function checkOrderOfWrites(checks: Checks): void {
  const written = checks.select('written').sort((a, b) => (a.version as number) - (b.version as number))
  for (const [index, write] of written.entries()) {
    const previous = written.slice(0, index).findLast(({ name }) => name === write.name)
    if (previous !== undefined && previous.run !== write.run && (previous.token as number) >= (write.token as number))
      checks.fail("a run's write landed after one of a later run", previous, write)
  }
}

function checkLateWrites(checks: Checks, entries: readonly Entry[]): void {
  const landed = new Set(checks.select('written').map(({ job }) => job))
  for (const write of findLateWrites(entries, NOTICE_MS)) {
    if (checks.isDisturbed(write)) continue
    if (!write.isAborted) checks.fail('an attempt was not told that its lock had ended', write)
    if (write.isGuarded && landed.has(write.job)) checks.fail('a write landed after its lock had ended', write)
  }
}
