import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DocumentStore } from '../../../src/store/documents/document-store.js'
import { FileEngine } from '../../../src/store/file/file-engine.js'
import { type FolderKind, prepareFolder } from '../../../src/store/file/folder.js'
import { storeConformance } from '../../../src/testing/index.js'
import { machineClock } from '../../../src/util/clock.js'
import { TIMES } from '../store/documents.js'
import { ALL_PARTS } from '../store/store-cases.js'

/** Opens a store in a directory that is treated as being of this kind. */
export function openAs(kind: FolderKind, dir: string, times = TIMES): DocumentStore {
  const prepare = () => {
    prepareFolder(dir)
    return kind
  }
  return new DocumentStore((onSessionsEnded) => new FileEngine(dir, '', onSessionsEnded, prepare), machineClock, times)
}

/** The conformance suite for a directory of this kind. Omits the clock-skew and out-of-memory cases, which need a server. */
export function fileSuite(kind: FolderKind) {
  const suiteWith = (times: typeof TIMES) =>
    storeConformance({
      waiterLifeMs: times.waiterLifeMs,
      ...ALL_PARTS,
      seesWhoIsGone: true,
      knowsDeath: true,
      async open() {
        const dir = mkdtempSync(join(tmpdir(), 'halocksmith-'))
        const [store, peer] = [openAs(kind, dir, times), openAs(kind, dir, times)]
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
  const longWindowCases = suiteWith({ ...TIMES, claimWindowMs: 60_000 }).filter(({ name }) =>
    name.includes('however many waiters are gone'),
  )
  return suiteWith(TIMES)
    .map((testCase) => longWindowCases.find(({ name }) => name === testCase.name) ?? testCase)
    .filter(({ skip }) => skip === undefined)
}
