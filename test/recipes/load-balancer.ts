/** Sends the requests of the HTTP recipes, and checks the responses. */

import { setTimeout as delay } from 'node:timers/promises'
import type { Fleet, Instance } from './fleet.js'

/** Some clients give up while their request is running. */
const IMPATIENT_SHARE = 0.4

export async function sendRequests(fleet: Fleet, signal: AbortSignal): Promise<void> {
  const { random } = fleet.settings
  while (!signal.aborted) {
    const instance = random.pick([...fleet.instances].filter(({ isStopping }) => !isStopping))
    const timeoutMs = random.next() < IMPATIENT_SHARE ? 80 : 20_000
    if (instance !== undefined) void send(fleet, instance, random.intInRange([1, 3]), timeoutMs)
    await delay(400)
  }
}

async function send({ journal }: Fleet, { id, port }: Instance, report: number, timeoutMs: number): Promise<void> {
  try {
    const response = await fetch(`http://localhost:${port}/reports/${report}`, {
      method: 'POST',
      signal: AbortSignal.timeout(timeoutMs),
    })
    const [{ status }, text] = [response, await response.text()]
    if (status === 503) journal.write('error', { id, code: 'LOCK_UNAVAILABLE', text: 'status 503' })
    const isRight = status === 200 ? text === `report ${report}` : status === 409 || !/\block\b/i.test(text)
    if (!isRight) journal.write('violation', { id, text: `a response with status ${status} has the body ${text}` })
  } catch {
    // The process is starting, paused or dead, or the client gave up. The journal shows whether a job was cut off.
  }
}
