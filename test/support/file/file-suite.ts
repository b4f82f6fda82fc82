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
export function openAs(kind: FolderKind, folder: string): DocumentStore {
  const prepare = () => {
    prepareFolder(folder)
    return kind
  }
  return new DocumentStore((ended) => new FileEngine(folder, '', ended, prepare), machineClock, TIMES)
}

/** The published suite, on locks in a folder of this kind: there is no server whose date or memory could be wrong. */
export function fileSuite(kind: FolderKind) {
  const cases = storeConformance({
    waiterLifeMs: TIMES.waiterLifeMs,
    ...ALL_PARTS,
    seesWhoIsGone: true,
    knowsDeath: true,
    async open() {
      const folder = mkdtempSync(join(tmpdir(), 'halocksmith-'))
      const [store, peer] = [openAs(kind, folder), openAs(kind, folder)]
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
  return cases.filter(({ skip }) => skip === undefined)
}
