/** Adapts the `DocumentStore` class of a released build, which uses the member names of its time, to the current interfaces. */

import type {
  DocumentBackend,
  DocumentSnapshot,
  DocumentUpdate,
  OperationBatch,
  SessionExitHandler,
} from '../../../src/store/engine/documents/backend.js'
import type { DocumentStore, DocumentStoreTimings } from '../../../src/store/engine/documents/document-store.js'
import { joinDocument, splitDocument } from '../../../src/store/engine/documents/state-codec.js'
import type { ClaimRequest, LockStore, SessionListener, StoreFilter } from '../../../src/store/store.js'
import type { Clock } from '../../../src/util/time/clock.js'

export type ReleasedDocumentStoreClass = new (
  open: (onExit: SessionExitHandler) => object,
  clock: Clock,
  timings: DocumentStoreTimings,
) => LockStore

interface ReleasedUpdate<Result> extends Pick<DocumentUpdate<Result>, 'result' | 'newToken'> {
  readonly text: string | null | undefined
  readonly endsMs: number
  readonly rightUntilMs: number
  readonly messages: readonly { readonly session: string; readonly text: string }[]
}

type TextUpdate<Result> = Omit<DocumentUpdate<Result>, 'document' | 'isInUse' | 'mayBeGuarded'> & { document?: string | null | undefined }
type TextSnapshot = Omit<DocumentSnapshot, 'document'> & { document: string | undefined }

const ONE_OPERATION: OperationBatch = { size: 1, renewalCount: 0, urgentCount: 0, collect() {} }

interface ReleasedListener extends Pick<SessionListener, 'restored' | 'disconnected' | 'warning'> {
  heard(text: string): void
}

export function openReleasedStore(
  ReleasedStore: ReleasedDocumentStoreClass,
  ...[open, clock, timings]: ConstructorParameters<typeof DocumentStore>
): LockStore {
  const store = new ReleasedStore((onExit) => toReleasedEngine(open(onExit)), clock, timings)
  const acquire = store.acquire.bind(store)
  const listen = store.listen.bind(store)
  store.acquire = async (request) => fromReleasedReply(await acquire({ ...request, orOutcome: request.acceptCachedResult } as ClaimRequest))
  store.listen = (session, listener) =>
    listen(session, {
      granted: (id, grant) => listener.granted(id, fromReleasedReply(grant)),
      changed: (id) => listener.changed(id),
      othersWait: (id) => listener.othersWait(id),
      restored: (isFirst) => listener.restored(isFirst),
      disconnected: (error, elsewhere) => listener.disconnected(error, elsewhere),
      warning: (code, message) => listener.warning(code, message),
    })
  return store
}

/** Released builds exchange a document as one string. */
function toTextMethods(backend: DocumentBackend) {
  return {
    update<Result>(name: string, step: (snapshot: TextSnapshot) => TextUpdate<Result>) {
      const apply = (snapshot: DocumentSnapshot) => {
        const { document: text, ...update } = step({ ...snapshot, document: snapshot.document && joinDocument(snapshot.document) })
        return { ...update, document: typeof text === 'string' ? splitDocument(text) : text, isInUse: true, mayBeGuarded: false }
      }
      return backend.update(name, apply, ONE_OPERATION)
    },
    async list(filter: StoreFilter, marker: string, cursor?: string) {
      const page = await backend.list(filter, marker, cursor)
      return { ...page, entries: page.entries.map(({ name, document }) => ({ name, document: joinDocument(document) })) }
    },
  }
}

/** Adds the members that the fourth and fifth releases expect of a backend. */
export function addReleasedMembers(backend: DocumentBackend): DocumentBackend {
  return Object.assign(Object.create(backend), toTextMethods(backend), {
    canNotify: backend.deliversMessages,
    maxClockLagMs: 0,
    detectsProcessExit: backend.exits !== undefined,
    watchSessions: (sessions: readonly string[]) => backend.exits?.watch(sessions),
    checkForExits: async (sessions: readonly string[]) => backend.exits?.check(sessions) ?? false,
  })
}

function fromReleasedReply<Reply extends object>(reply: Reply): Reply {
  const { canHandOn, patience, ...rest } = reply as { canHandOn?: boolean; patience?: number }
  return {
    ...rest,
    ...(canHandOn !== undefined && { allowsHandoff: canHandOn }),
    ...(patience !== undefined && { pollMultiplier: patience }),
  } as Reply
}

function toReleasedEngine(backend: DocumentBackend): object {
  return {
    knowsDeath: backend.exits !== undefined,
    isSteady: backend.hasMonotonicClock,
    canWake: backend.deliversMessages,
    behindMs: 0,
    momentOf: (timeMs: number) => backend.toLocalTime?.(timeMs),
    watch: (sessions: readonly string[]) => backend.exits?.watch(sessions),
    haveEnded: async (sessions: readonly string[]) => backend.exits?.check(sessions) ?? false,
    close: () => backend.close(),
    change<Result>(name: string, step: (snapshot: object) => ReleasedUpdate<Result>) {
      const apply = (snapshot: TextSnapshot) => fromReleasedUpdate(step({ ...snapshot, text: snapshot.document }))
      return toTextMethods(backend).update(name, apply)
    },
    async list(filter: StoreFilter, marker: string, cursor?: string) {
      const page = await toTextMethods(backend).list(filter, marker, cursor)
      return {
        ...page,
        isListening: () => true,
        texts: page.entries.map(({ name, document }) => ({ name, text: document })),
        next: page.nextCursor,
      }
    },
    listen: (session: string, { heard, restored, disconnected, warning }: ReleasedListener) =>
      backend.listen(session, { onMessage: heard, onRestored: restored, onDisconnected: disconnected, onWarning: warning }),
  }
}

function fromReleasedUpdate<Result>(update: ReleasedUpdate<Result>): TextUpdate<Result> {
  return {
    result: update.result,
    document: update.text,
    expiresAtMs: update.endsMs,
    writeDeadlineMs: update.rightUntilMs,
    newToken: update.newToken,
    messages: update.messages.map(({ session, text }) => ({ session, payload: text })),
  }
}
