/**
 * Faults with semaphore claims that specify different limits: reporting a conflict, applying another claim's limit, or mishandling the
 * queue.
 */

import type { ClaimReply, ClaimRequest, ReleaseOptions, ReleaseReply } from '../../src/memory.js'
import { type BrokenStore, DelegatingStore } from './delegating-store.js'

/** Valid behavior for a store that does not declare `canChangeLimit`. */
export class SingleLimitStore extends DelegatingStore {
  override async acquire(request: ClaimRequest): Promise<ClaimReply> {
    const { held } = await this.inner.query({ name: request.name })
    const other = held.find(({ mode, limit }) => mode === 'counted' && limit !== request.limit)
    return other && request.mode === 'counted' ? { status: 'conflict', limit: other.limit } : super.acquire(request)
  }
}

class LargestLimitAppliesToAll extends DelegatingStore {
  private largest = 0

  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    this.largest = Math.max(this.largest, request.limit)
    return super.acquire(request.limit > 0 ? { ...request, limit: this.largest } : request)
  }
}

/** Orders the queue by limit, so a claim with a larger limit overtakes earlier waiters. */
class SmallerLimitIsOvertaken extends DelegatingStore {
  override acquire(request: ClaimRequest): Promise<ClaimReply> {
    return super.acquire({ ...request, priority: request.priority + request.limit })
  }
}

class CanceledWaiterBlocksQueue extends DelegatingStore {
  override async release(name: string, id: string, options?: ReleaseOptions): Promise<ReleaseReply> {
    const { pending } = await this.inner.query({ name })
    const isFirst = pending.length > 1 && pending[0]?.id === id
    return isFirst ? { status: 'absent' } : super.release(name, id, options)
  }
}

export const BROKEN_LIMITS: readonly BrokenStore[] = [
  [SingleLimitStore, 'limits: grants claims with a larger limit alongside those with a smaller limit, up to the larger limit'],
  [LargestLimitAppliesToAll, 'limits: queues a claim with a smaller limit until usage is below its own limit'],
  [SmallerLimitIsOvertaken, 'limits: keeps claims with different limits in one queue, and grants all that fit on release'],
  [CanceledWaiterBlocksQueue, 'limits: grants a waiter with a larger limit when the waiter ahead of it cancels'],
]
