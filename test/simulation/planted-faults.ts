/** Tests the simulation: plants one fault at a time in the built package, and counts the seeds until an invariant is violated. */

import { Simulation } from './simulation.js'
import { loadPackage } from './world/package.js'

const MAX_SEEDS = 5_000

/** The code in `dist/` that each fault replaces, and its replacement. */
const FAULTS: Record<string, readonly [code: string, replacement: string]> = {
  'a semaphore counts holders instead of permits': ['used += holder.claim.permits', 'used += 1'],
  'a renewed lease counts from its reply': ['lease.confirm(Math.min(validUntilMs,', 'lease.confirm(Math.min(this.clock.now() + leaseMs,'],
  'leases expire by the latest possible time': ['const nowMs = interval.earliestMs', 'const nowMs = interval.latestMs'],
  'a system suspend is not counted': ['this.totalSuspendedMs += suspendedMs', ''],
  'a holder starts with any lease': ['>= minStartingLeaseMs(this.terms.ttlMs)', '> 0'],
  'a release does not report the tokens of handoffs': ['if (holder) this.recordToken(fencingToken)', ''],
  'a write in doubt counts as written': ['else if (wasWritten) resolveEntry', 'else resolveEntry'],
  'guard() does not mark the lock': ['this.state.guardMark = ++this.state.lastToken', ''],
  'a failed request is not retried': ['queue.pollTimer.scheduleRetry(', 'void ('],
  'a cached result ignores the lag of the clock': ['keepMs + (this.context.clockLagMs ?? 0)', 'keepMs'],
  'a canceled request stays in the queue': ['withdraw && !this.dequeue(id)', 'withdraw'],
  'the newest waiter goes first': ['a.ticket < b.ticket', 'a.ticket > b.ticket'],
}

async function search(name: string, code: string, replacement: string): Promise<string | undefined> {
  let matchCount = 0
  const halocksmith = loadPackage('dist', (text) => {
    matchCount += text.split(code).length - 1
    return text.replace(code, replacement)
  })
  if (matchCount !== 1) throw new Error(`the code for "${name}" occurs ${matchCount} times in dist/. Update FAULTS: ${code}`)
  for (let seed = 1; seed <= MAX_SEEDS; seed++) {
    const [violation] = await new Simulation(halocksmith, seed).run()
    if (violation !== undefined) return `${seed} seeds, "${violation.invariant}"`
  }
  return undefined
}

const [filter = ''] = process.argv.slice(2)
for (const [name, [code, replacement]] of Object.entries(FAULTS).filter(([name]) => name.includes(filter))) {
  const result = await search(name, code, replacement)
  console.log(`${name}: ${result ?? `NOT FOUND in ${MAX_SEEDS} seeds`}`)
  if (result === undefined) process.exitCode = 1
}
