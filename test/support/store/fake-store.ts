import type {
  ClaimReply,
  ClaimRequest,
  HolderRecord,
  HolderUpdate,
  LockStore,
  ReleaseOptions,
  ReleaseReply,
  RenewReply,
  SessionListener,
  WaiterRecord,
} from '../../../src/store/store.js'
import { StoreFailure } from '../../../src/store/store.js'

/** The operations that a test replies to, with their argument and reply types. */
interface Operations {
  acquire: { args: [request: ClaimRequest]; reply: ClaimReply }
  renew: { args: [name: string, id: string, ttlMs: number, holder?: HolderUpdate]; reply: RenewReply }
  release: { args: [name: string, id: string, options?: ReleaseOptions]; reply: ReleaseReply }
}

type Method = keyof Operations

/** A request that the store received. The test decides when and how to reply. */
export interface PendingRequest<M extends Method = Method> {
  readonly method: M
  readonly args: Operations[M]['args']
  /** Resolves after the microtasks triggered by the reply have run. */
  reply(reply: Operations[M]['reply']): Promise<void>
  fail(error: unknown): Promise<void>
}

/** A store whose replies the test supplies manually, unless {@link FakeStore.autoReply} sets an automatic reply. */
export class FakeStore implements LockStore {
  claimWindowMs = 5_000
  checkEveryMs = 2_000
  hasAnswered = true
  listener: SessionListener | undefined
  session: string | undefined
  unsubscribeCount = 0
  closeCount = 0
  private readonly requests: PendingRequest[] = []
  private readonly autoReplies: { [M in Method]?: (...args: Operations[M]['args']) => Operations[M]['reply'] } = {}

  /** The methods of the requests that the test has not taken yet. */
  get pending(): readonly Method[] {
    return this.requests.map(({ method }) => method)
  }

  /** Removes and returns the oldest pending request, which must be a call of this method. */
  take<M extends Method>(method: M): PendingRequest<M> {
    const next = this.requests.shift()
    if (next?.method !== method) throw new Error(`expected a call of ${method}(), got ${next ? `${next.method}()` : 'none'}`)
    return next as unknown as PendingRequest<M>
  }

  /** Replies immediately to all further requests of this method, which then cannot be taken. */
  autoReply<M extends Method>(method: M, reply: (...args: Operations[M]['args']) => Operations[M]['reply']): void {
    Object.assign(this.autoReplies, { [method]: reply })
  }

  async listen(session: string, listener: SessionListener): Promise<() => Promise<void>> {
    this.session = session
    this.listener = listener
    return async () => {
      this.unsubscribeCount += 1
    }
  }

  acquire(...args: Operations['acquire']['args']): Promise<ClaimReply> {
    return this.enqueue('acquire', args)
  }

  renew(...args: Operations['renew']['args']): Promise<RenewReply> {
    return this.enqueue('renew', args)
  }

  release(...args: Operations['release']['args']): Promise<ReleaseReply> {
    return this.enqueue('release', args)
  }

  async query(): Promise<{ held: HolderRecord[]; pending: WaiterRecord[] }> {
    return { held: [], pending: [] }
  }

  async forceRelease(): Promise<number> {
    return 0
  }

  async close(): Promise<void> {
    this.closeCount += 1
  }

  private async enqueue<M extends Method>(method: M, args: Operations[M]['args']): Promise<Operations[M]['reply']> {
    const autoReply = this.autoReplies[method] as ((...args: Operations[M]['args']) => Operations[M]['reply']) | undefined
    if (autoReply !== undefined) return autoReply(...args)
    return new Promise((resolve, reject) => {
      const request: PendingRequest<M> = {
        method,
        args,
        reply: (reply) => settle(() => resolve(reply)),
        fail: (error) => settle(() => reject(error)),
      }
      this.requests.push(request as unknown as PendingRequest)
    })
  }
}

export const unreachableFailure = (message = 'no connection'): StoreFailure => new StoreFailure('unreachable', message)
export const refusedFailure = (message = 'NOPERM no rights'): StoreFailure => new StoreFailure('refused', message)

function settle(resolveOrReject: () => void): Promise<void> {
  resolveOrReject()
  return flushPromises()
}

/** Resolves in the next turn of the event loop, after all pending microtasks have run. */
export function flushPromises(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
