/** Asks several servers at once, and does not wait for slow ones when enough is known. */

import type { Clock, Timer } from '../../../util/time/clock.js'

export interface FanOutOptions<Node, Answer> {
  /** Must not reject, and must settle within some time. */
  request(node: Node): Promise<Answer>
  /** The answer for a node that has not answered. */
  placeholder(node: Node): Answer
  isSufficient(answers: readonly Answer[]): boolean
  /** When enough is known, the others still have this time to answer. */
  readonly graceMs: number
  readonly clock: Clock
}

/** Resolves when all have answered or enough is known, to one answer for each node, in their order. */
export function fanOut<Node, Answer>(
  nodes: readonly Node[],
  { request: ask, placeholder: unanswered, isSufficient: enough, graceMs, clock }: FanOutOptions<Node, Answer>,
): Promise<Answer[]> {
  const answers = nodes.map(unanswered)
  return new Promise((resolve) => {
    let open = nodes.length
    let grace: Timer | undefined
    const finish = () => {
      grace?.cancel()
      resolve([...answers])
    }
    nodes.forEach((node, i) => {
      void ask(node).then((answer) => {
        answers[i] = answer
        open -= 1
        if (open === 0 || (graceMs === 0 && enough(answers))) finish()
        else if (grace === undefined && enough(answers)) grace = clock.after(graceMs, finish)
      })
    })
  })
}
