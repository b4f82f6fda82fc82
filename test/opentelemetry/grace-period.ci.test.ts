/** What warnings, metrics and traces report during a grace period. */

import { setTimeout as delay } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import type { LockWarning } from '../../src/index.js'
import { instrumentLocks } from '../../src/opentelemetry/index.js'
import { beginGracePeriod } from '../support/faults/grace-period.js'
import { useLocksmiths } from '../support/locksmiths.js'
import { Metrics, useTracing } from '../support/opentelemetry.js'
import { useRedis } from '../support/servers/redis.js'
import { until } from '../support/util/until.js'

const redis = useRedis()
const create = useLocksmiths(redis)
const startTracing = useTracing()
const pause = (graceMs?: number) => beginGracePeriod({ url: redis.url }, () => redis.server.restart({ keepData: true }), graceMs)

test('a withheld grant is a wait, and counts as neither a hold nor a loss', async () => {
  await pause(10_000)
  const [metrics, { spans }] = [new Metrics(), startTracing()]
  onTestFinished(instrumentLocks({ meterProvider: metrics.provider }))
  const codes: string[] = []
  const locksmith = create({ onWarning: ({ code }) => codes.push(code) })
  await expect(locksmith.acquire('late', { waitMs: 100 })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
  expect(await metrics.sum('halocksmith_hold_duration_count')).toBe(0)
  const job = locksmith.using('job', () => {})
  await until(async () => (await metrics.sum('halocksmith_waiter_count')) === 1)
  await job

  expect(codes).toEqual(['GRACE_PERIOD'])
  expect(spans().map(({ name, attributes }) => [name, attributes['error.type']])).toEqual([
    ['wait for lock', 'LOCK_UNAVAILABLE'],
    ['wait for lock', undefined],
    ['hold lock', undefined],
  ])
  expect({
    failed: await metrics.sum('halocksmith_wait_duration_count', { error_type: 'LOCK_UNAVAILABLE' }),
    waits: await metrics.sum('halocksmith_wait_duration_count'),
    holds: await metrics.sum('halocksmith_hold_duration_count'),
    waiters: await metrics.sum('halocksmith_waiter_count'),
    losses: await metrics.sum('halocksmith_losses_total'),
  }).toEqual({ failed: 1, waits: 2, holds: 1, waiters: 0, losses: 0 })
})

test('a slow wait is not blamed on a request that only seems to hold the lock', async () => {
  await pause()
  const warnings: LockWarning[] = []
  const start = () => {
    const locksmith = create({ onWarning: (warning) => warnings.push(warning) })
    locksmith.once('job', () => {}).catch(() => {})
    return locksmith
  }
  const first = start()
  await until(async () => (await first.query({ name: 'job' })).held.length > 0)
  start()

  // A slow wait is reported after 5 s, by a check that runs every second.
  await delay(7_500)
  expect(warnings.filter(({ code }) => code !== 'GRACE_PERIOD')).toEqual([])
})
