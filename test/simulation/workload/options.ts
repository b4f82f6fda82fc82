/** The random options of a lock request. */

import type { AcquireOptions } from '../../../src/index.js'
import type { LockRequest } from '../history.js'
import type { Application } from './application.js'
import { APPLICATION_ERROR } from './holder.js'

export type Options = LockRequest['options']

export function createOptions(application: Application, isTry = false): Options {
  const { dice, scenario, process } = application
  const ttlMs = dice.pick(scenario.leasesMs)
  const options: AcquireOptions = {}
  if (application.uses('priority')) options.priority = dice.intInRange([-1, 1])
  if (application.uses('fixedLease')) options.autoExtend = false
  if (application.uses('maxHoldMs')) options.maxHoldMs = Math.ceil(ttlMs * dice.between(1, 3))
  if (application.uses('minHoldMs')) options.minHoldMs = Math.ceil(dice.between(0, Math.min(ttlMs, 3_000)))
  if (application.uses('reentrant')) options.reentrant = true
  if (application.uses('throwIfLost')) options.throwIfLost = dice.chance(0.6)
  if (application.uses('metadata')) options.metadata = { note: dice.pick(['"],["', '{"held"', '"guard":\n']) }
  if (application.uses('signal')) {
    const controller = new AbortController()
    process.at(process.nowMs + dice.logUniform(0.1, 8_000), () => controller.abort(APPLICATION_ERROR))
    options.signal = controller.signal
  }
  const waitMs = isTry ? 0 : application.uses('waitMs', 0.5) ? Math.floor(dice.logUniform(0.7, 8_000)) : scenario.defaultWaitMs
  return { ...options, ttlMs, waitMs }
}
