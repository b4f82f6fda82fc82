/** Implements `close()`: rejects pending acquire calls, gives holders time to finish, aborts their signals, then releases their locks. */

import type { AcquireCoordinator } from '../acquire/acquire-coordinator.js'
import { LockClosedError } from '../errors.js'
import type { Lease } from '../lease/lease.js'
import { getHandles } from '../lease/lease-handle.js'
import type { RenewalWorkerClient } from '../lease/renewal-worker-client.js'
import { type LockServices, releaseUnlessDetached } from '../locks/held-lock.js'
import { waitAtMost } from '../util/async/timeout.js'
import type { Lifecycle } from './lifecycle.js'
import type { Subscription } from './subscription.js'

/** How long running callbacks have to finish once their signals have aborted. */
const GRACE_PERIOD_MS = 2_000
/** How long to wait for the next release, and then for connections. The sum is below 1.6 s, after which process managers send SIGKILL. */
const RELEASE_TIMEOUT_MS = 1_200
const DISCONNECT_TIMEOUT_MS = 200

/** The parts of a session that its shutdown ends. */
interface SessionParts {
  readonly lifecycle: Lifecycle
  readonly services: LockServices
  readonly coordinator: AcquireCoordinator
  readonly subscription: Subscription
  readonly worker: RenewalWorkerClient | undefined
}

export async function shutDown(drainMs: number, session: SessionParts, requests: Iterable<Promise<unknown>>): Promise<void> {
  const { lifecycle, services, coordinator, subscription, worker } = session
  const { clock, leaseManager, releaser } = services
  const release = (leases: Lease[]) => {
    for (const lease of leases) {
      if (!lease.isActive) releaseExpired(lease, services)
    }
    return Promise.allSettled(leases.flatMap(getHandles).map((handle) => releaseUnlessDetached(handle, services, 'close')))
  }

  lifecycle.isClosed = true
  // Must come first, or locks would be handed off to claims that are about to be rejected.
  const claimsCanceled = coordinator.close()
  services.graceGate.stop()
  // The holders that have yet to start are included.
  if (drainMs > 0) await waitForCalls(drainMs, [...lifecycle.takeovers, ...lifecycle.limitedCalls], isDrainable, services)
  lifecycle.isDrained = true
  worker?.endWait()
  services.resultThrottle.close()

  const cause = new LockClosedError('The locksmith was closed')
  for (const handle of [...leaseManager.leases].flatMap(getHandles)) handle.requestStop('its locksmith is closing', cause)
  const handlesReleased = release([...leaseManager.leases].filter((lease) => !isSection(lease)))
  await waitForCalls(GRACE_PERIOD_MS, [...lifecycle.limitedCalls], isSection, services)
  lifecycle.limitedCalls.clear()
  const sectionsReleased = release([...leaseManager.leases])
  // Other locks are already being released, by their holders or because they were granted during shutdown.
  const othersReleased = claimsCanceled.then(() => Promise.allSettled(releaser.releases.values()))
  let isReleased = false
  const allReleased = Promise.all([handlesReleased, sectionsReleased, othersReleased, ...requests]).finally(() => {
    isReleased = true
  })

  // Each reply restarts the timeout, because a very large number of locks takes longer.
  let waitMs = RELEASE_TIMEOUT_MS
  while (!isReleased && waitMs > 0) {
    await waitAtMost(waitMs, clock, allReleased)
    waitMs = releaser.lastReplyAtMs + RELEASE_TIMEOUT_MS - clock.now()
  }

  services.graceGate.close()
  await waitAtMost(DISCONNECT_TIMEOUT_MS, clock, Promise.all([leaseManager.close(), subscription.close()]))
  services.silenceMonitor.close()
}

/** Waits until the calls without a lease have ended, and the matching leases are released, but at most `limitMs` in all. */
function waitForCalls(
  limitMs: number,
  calls: readonly Promise<void>[],
  matches: (lease: Lease) => boolean,
  { clock, leaseManager }: LockServices,
): Promise<void> {
  if (calls.length === 0) return leaseManager.waitUntilDrained(limitMs, matches)

  const untilMs = clock.now() + limitMs
  return waitAtMost(limitMs, clock, Promise.all(calls), 0).then(() => {
    const remainingMs = Math.ceil(untilMs - clock.now())
    return remainingMs > 0 ? leaseManager.waitUntilDrained(remainingMs, matches) : undefined
  })
}

function isDrainable(lease: Lease): boolean {
  return lease.belongsTo === 'process' || isSection(lease)
}

function isSection({ terms }: Lease): boolean {
  return terms.isSection === true
}

/** A lease that has just expired has no handles left, but the store keeps it for the rest of its safety margin. */
function releaseExpired(lease: Lease, { leaseManager, releaser }: LockServices): void {
  leaseManager.untrack(lease)
  if (lease.belongsTo === 'process') releaser.releaseLost(lease)
}
