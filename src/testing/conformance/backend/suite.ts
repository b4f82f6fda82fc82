/** The conformance cases that call a `RecordBackend` directly, for the parts of its contract that lock requests reach only by chance. */

import type { RecordBackend } from '../../../store/index.js'
import type { ConformanceCase } from '../case.js'
import { readCases } from './cases/reads.js'
import { reservationCases } from './cases/reservations.js'
import { writeCases } from './cases/writes.js'
import { type BackendCase, BackendFixture, readTimeMs } from './fixture.js'

type BackendOpener = () => RecordBackend | Promise<RecordBackend>

/** @param open creates a backend. All backends must use the same database */
export function backendConformance(open: BackendOpener): ConformanceCase[] {
  return [...writeCases, ...readCases, ...reservationCases].map((backendCase) => ({
    name: `backend: ${backendCase.name}`,
    skip: undefined,
    run: () => withBackend(open, (backend) => withBackend(open, (peer) => runCase(backendCase, backend, peer))),
  }))
}

async function runCase(backendCase: BackendCase, backend: RecordBackend, peer: RecordBackend): Promise<void> {
  // Both connect first, so that their requests can overlap.
  await readTimeMs(peer)
  await backendCase.run(new BackendFixture(backend, peer, Math.floor(await readTimeMs(backend))))
}

async function withBackend(open: BackendOpener, work: (backend: RecordBackend) => Promise<void>): Promise<void> {
  const backend = await open()
  try {
    await work(backend)
  } catch (error) {
    // A cleanup error must not hide the original error.
    await Promise.allSettled([backend.close()])
    throw error
  }
  await backend.close()
}
