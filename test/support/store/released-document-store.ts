/** Adapts the `DocumentStore` class of a released build, which uses the member names of its time, to the current interfaces. */

import type { DocumentBackend, DocumentSnapshot, DocumentUpdate, SessionExitHandler } from '../../../src/store/documents/backend.js'
import type { DocumentStore, DocumentStoreTimings } from '../../../src/store/documents/document-store.js'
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

/** Adds the members that the fourth release expects of a backend. */
export function addReleasedMembers(backend: DocumentBackend): DocumentBackend {
  return Object.assign(backend, {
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
    canWake: backend.canNotify,
    behindMs: 0,
    momentOf: (timeMs: number) => backend.toLocalTime?.(timeMs),
    watch: (sessions: readonly string[]) => backend.exits?.watch(sessions),
    haveEnded: async (sessions: readonly string[]) => backend.exits?.check(sessions) ?? false,
    close: () => backend.close(),
    change<Result>(name: string, step: (snapshot: object) => ReleasedUpdate<Result>, firstLineOnly?: boolean) {
      const apply = (snapshot: DocumentSnapshot) => fromReleasedUpdate(step({ ...snapshot, text: snapshot.document }))
      return backend.update(name, apply, firstLineOnly)
    },
    async list(filter: StoreFilter, marker: string, cursor?: string) {
      const page = await backend.list(filter, marker, cursor)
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

function fromReleasedUpdate<Result>(update: ReleasedUpdate<Result>): DocumentUpdate<Result> {
  return {
    result: update.result,
    document: update.text,
    expiresAtMs: update.endsMs,
    writeDeadlineMs: update.rightUntilMs,
    newToken: update.newToken,
    operationCount: 1,
    messages: update.messages.map(({ session, text }) => ({ session, payload: text })),
  }
}
