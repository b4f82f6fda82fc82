import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DocumentStore } from '../../../src/store/engine/documents/document-store.js'
import { type DirectoryKind, prepareDirectory } from '../../../src/store/sqlite/directory/directory.js'
import { SqliteBackend } from '../../../src/store/sqlite/sqlite-backend.js'
import { storeConformance } from '../../../src/testing/index.js'
import { hrtimeClock } from '../../../src/util/time/clock.js'
import { processWarnings } from '../../../src/warnings.js'
import { TEST_TIMINGS } from '../store/documents.js'
import { ALL_CAPABILITIES } from '../store/store-cases.js'

/** Opens a store in a directory that is treated as being of this kind. */
export function openStoreAs(kind: DirectoryKind, dir: string, times = TEST_TIMINGS): DocumentStore {
  const prepare = () => {
    prepareDirectory(dir, processWarnings)
    return kind
  }
  return new DocumentStore((onSessionsEnded) => new SqliteBackend(dir, '', onSessionsEnded, prepare), hrtimeClock, times)
}

/** The conformance suite for a directory of this kind. Omits the clock-skew and out-of-memory cases, which need a server. */
export function fileSuite(kind: DirectoryKind) {
  const suiteWith = (times: typeof TEST_TIMINGS) =>
    storeConformance({
      waiterLifeMs: times.waiterLifeMs,
      ...ALL_CAPABILITIES,
      detectsDeadWaiters: true,
      detectsProcessExit: true,
      async open() {
        const dir = mkdtempSync(join(tmpdir(), 'halocksmith-'))
        const [store, peer] = [openStoreAs(kind, dir, times), openStoreAs(kind, dir, times)]
        return {
          store,
          peer,
          close: async () => {
            await Promise.all([store.close(), peer.close()])
            rmSync(dir, { recursive: true })
          },
        }
      },
    })
  // Skipping 1,200 dead waiters can take longer than the short claim window.
  const longWindowCases = suiteWith({ ...TEST_TIMINGS, claimWindowMs: 60_000 }).filter(({ name }) =>
    name.includes('behind many dead waiters'),
  )
  return suiteWith(TEST_TIMINGS)
    .map((testCase) => longWindowCases.find(({ name }) => name === testCase.name) ?? testCase)
    .filter(({ skip }) => skip === undefined)
}
