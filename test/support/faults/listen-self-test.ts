/**
 * Behind a proxy or with `listenUrl`, the PostgreSQL store sends itself a notification. Unless that arrives within 100 ms, the store polls
 * for the rest of its life.
 */

import { afterAll, beforeAll } from 'vitest'
import { ListenConnection } from '../../../src/store/postgres/connection/listen-connection.js'
import type { ReconnectingConnection } from '../../../src/store/postgres/connection/reconnecting-connection.js'
import { waitAtMost } from '../../../src/util/async/timeout.js'
import { systemClock } from '../../../src/util/time/clock.js'

const LIMIT_MS = 10_000

/** The private members of a {@link ListenConnection}. */
interface SelfTest {
  onSelfTestReceived(): void
  runSelfTest(sender: ReconnectingConnection, channel: string): Promise<boolean>
}

/** In the tests of this file or suite, that notification may take 10 seconds. */
export function usePatientListenSelfTest(): void {
  const prototype = ListenConnection.prototype as unknown as SelfTest
  const { runSelfTest } = prototype
  beforeAll(() => {
    prototype.runSelfTest = function (sender, channel) {
      // The store's own limit starts when the statement that sends the notification has returned.
      const query: typeof sender.query = async (...args) => {
        const arrival = whenReceived(this)
        const rows = await sender.query(...args)
        await waitAtMost(LIMIT_MS, systemClock, arrival)
        return rows
      }
      return runSelfTest.call(this, { query } as ReconnectingConnection, channel)
    }
  })
  afterAll(() => {
    prototype.runSelfTest = runSelfTest
  })
}

function whenReceived(selfTest: SelfTest): Promise<void> {
  const { onSelfTestReceived } = selfTest
  return new Promise((resolve) => {
    selfTest.onSelfTestReceived = () => {
      onSelfTestReceived()
      resolve()
    }
  })
}
