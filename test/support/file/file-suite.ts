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

/** The store of a folder that is taken for one of this kind. */
export function openAs(kind: FolderKind, folder: string, times = TIMES): DocumentStore {
  const prepare = () => {
    prepareFolder(folder)
    return kind
  }
  return new DocumentStore((ended) => new FileEngine(folder, '', ended, prepare), machineClock, times)
}

/** The published suite, on locks in a folder of this kind: there is no server whose date or memory could be wrong. */
export function fileSuite(kind: FolderKind) {
  const suiteWith = (times: typeof TIMES) =>
    storeConformance({
      waiterLifeMs: times.waiterLifeMs,
      ...ALL_PARTS,
      seesWhoIsGone: true,
      knowsDeath: true,
      async open() {
        const folder = mkdtempSync(join(tmpdir(), 'halocksmith-'))
        const [store, peer] = [openAs(kind, folder, times), openAs(kind, folder, times)]
        return {
          store,
          peer,
          close: async () => {
            await Promise.all([store.close(), peer.close()])
            rmSync(folder, { recursive: true })
          },
        }
      },
    })
  // To pass over 1,200 waiters can take longer than the short claim window.
  const patient = suiteWith({ ...TIMES, claimWindowMs: 60_000 }).filter(({ name }) => name.includes('however many waiters are gone'))
  return suiteWith(TIMES)
    .map((one) => patient.find(({ name }) => name === one.name) ?? one)
    .filter(({ skip }) => skip === undefined)
}
