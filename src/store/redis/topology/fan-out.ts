/** Sends a request to several nodes concurrently, without waiting for slow nodes once the replies are sufficient. */

import type { Clock, Timer } from '../../../util/time/clock.js'
import { setReplyTimer } from '../../../util/time/reply-timer.js'

export interface FanOutOptions<Node, Reply> {
  /** Must not reject, and must have its own timeout. */
  request(node: Node): Promise<Reply>
  /** Returns the value that stands for a node that has not replied. */
  placeholder(node: Node): Reply
  isSufficient(replies: readonly Reply[]): boolean
  /** How long to wait for the remaining nodes once the replies are sufficient. */
  readonly graceMs: number
  readonly clock: Clock
}

/** Resolves to one reply per node, in order, when all nodes have replied or the replies are sufficient. */
export function fanOut<Node, Reply>(
  nodes: readonly Node[],
  { request, placeholder, isSufficient, graceMs, clock }: FanOutOptions<Node, Reply>,
): Promise<Reply[]> {
  const replies = nodes.map(placeholder)
  return new Promise((resolve) => {
    let pendingCount = nodes.length
    let graceTimer: Timer | undefined
    const finish = () => {
      graceTimer?.cancel()
      resolve([...replies])
    }
    nodes.forEach((node, i) => {
      void request(node).then((reply) => {
        replies[i] = reply
        pendingCount -= 1
        if (pendingCount === 0 || (graceMs === 0 && isSufficient(replies))) finish()
        else if (graceTimer === undefined && isSufficient(replies)) graceTimer = setReplyTimer(clock, graceMs, finish)
      })
    })
  })
}
