// Repeats test/stores/postgres/conformance.ci.test.ts with clients that connect through PgBouncer.

import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { findPgBouncer, NO_PGBOUNCER, type PgBouncer, startPgBouncer } from '../../support/servers/pgbouncer.js'
import { usePostgres } from '../../support/servers/postgres.js'
import { postgresSuite } from '../../support/servers/postgres-suite.js'
import { testCases } from '../../support/store/store-cases.js'

/**
 * Runs the store contract behind a transaction pooler, which may switch connections between transactions and does not deliver
 * notifications.
 */

const postgres = usePostgres()
let bouncer: PgBouncer | undefined
beforeAll(async () => {
  if (findPgBouncer() !== undefined && postgres.port !== 0) bouncer = await startPgBouncer(postgres.server, { poolSize: 3 })
})
beforeEach(({ skip }) => skip(bouncer === undefined, NO_PGBOUNCER))
afterAll(() => bouncer?.close())
const url = () => postgres.server.url({ port: bouncer?.port ?? 0 })

testCases(
  'PgBouncer with a direct listenUrl',
  postgresSuite(postgres, () => ({ url: url(), listenUrl: postgres.server.url() })),
)

/** Conformance cases that can only pass if notifications are delivered. */
const NOTIFICATION_CASES = [
  'requests: restores the queue position from the ticket after an unconfirmed grant expires',
  'grants: limits a pushed grant to the claim window and reports its expiry accurately',
  'grants: passes a pushed grant to the next waiter if it is not confirmed',
  'grants: limits a pushed grant to ttlMs if that is shorter than the claim window',
  'grants: extends a pushed grant to a full lease with the same token when the request is resent',
  'handing on: notifies the only waiter once when another session queues, but not when its own session does',
  'overview: forceRelease removes and notifies all holders, and grants the next waiter',
  'overview: forceRelease with an id removes only that holder, and grants the next waiter',
  'overview: forceRelease does not affect other locks',
  'overview: forceRelease does not count expired holders',
  'outcomes: delivers the result to all waiters on release and dequeues them',
  'outcomes: releases the grant of a waiter that receives the result, and grants the next waiter',
  'outcomes: grants the lock to a waiter that accepts no result, and delivers the result to the waiters behind it',
  'outcomes: forget removes the result for new claims but not for existing waiters',
  'steals: grants the lock exclusively and notifies the previous holders',
]
const pooledCases = postgresSuite(postgres, () => ({ url: url() }), { polls: true })
testCases(
  'PgBouncer without listenUrl',
  pooledCases.map((testCase) =>
    NOTIFICATION_CASES.includes(testCase.name) ? { ...testCase, skip: 'PgBouncer does not deliver notifications' } : testCase,
  ),
)

test('every skipped notification case exists in the suite', () => {
  expect(pooledCases.map(({ name }) => name)).toEqual(expect.arrayContaining(NOTIFICATION_CASES))
})
