/** The findings about settings with which a server can lose locks. Their cost depends on whether a grace period follows the loss. */

import type { LocksmithOptions } from '../../../options/locksmith.js'
import { DEFAULT_GRACE_MS } from '../../../store/loss-monitor.js'
import { formatDuration } from '../../args/duration.js'
import { type Finding, tradeOff, warning } from './finding.js'

export const TWO_HOLDERS = 'other processes can then acquire them while their holders are still running'
/** No live process can tell that these are missing. */
export const UNPROTECTED_DATA = 'Locks with an owner and results of once() can be lost.'

export const getGraceMs = ({ graceMs = DEFAULT_GRACE_MS }: LocksmithOptions): number => graceMs

/**
 * @param event begins the sentence, such as `A restart`
 * @param graceMs 0 if the grace period is turned off, or the loss cannot be detected
 */
export function describeLoss(event: string, graceMs: number): string {
  if (graceMs === 0) return `${event} can lose recent locks, and ${TWO_HOLDERS}.`
  return `${event} can lose recent locks, so new locks then wait for the grace period of ${formatDuration(graceMs)}. ${UNPROTECTED_DATA}`
}

/** A loss that only causes a pause is no reason for a warning. See {@link describeLoss} for the parameters. */
export function createLossFinding(what: string, event: string, graceMs: number, remedy: string): Finding {
  return (graceMs === 0 ? warning : tradeOff)(what, describeLoss(event, graceMs), remedy)
}
