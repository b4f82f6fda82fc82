/** Validates the `renewInThread` option, and collects the settings with which the worker thread opens its own connection. */

import { checkBoolean } from '../checks.js'
import { LockOptionError } from '../errors.js'
import type { StoreConfig, WorkerStoreConfig } from '../store/factory.js'
import type { StoreOptions } from '../store/store-options.js'
import { IS_WORKERD } from '../util/runtime.js'
import type { Warnings } from '../warnings.js'

export interface RenewalWorkerSettings {
  /** Appended to the error of a lock lost during an event loop stall. Empty if `renewInThread` would not have helped. */
  readonly stallHint: string
  /** Undefined if no worker is requested or needed. */
  readonly storeConfig: WorkerStoreConfig | undefined
}

const STALL_HINT = '. Set renewInThread: true to keep locks while the event loop is blocked'
const NO_THREADS = 'needs a thread, which Cloudflare Workers cannot start. Remove it, and increase ttlMs'

/** @throws LockOptionError if a worker cannot open this connection */
export function resolveRenewInThread(
  value: unknown,
  options: StoreOptions,
  { provider, settings }: StoreConfig,
  warnings: Warnings,
): RenewalWorkerSettings {
  const { name, toWorkerConfig } = provider
  const externalOption = (['client', 'store'] as const).find((option) => options[option] !== undefined)
  if (value === undefined || !checkBoolean('renewInThread', value)) {
    return { stallHint: externalOption === undefined && toWorkerConfig !== undefined ? STALL_HINT : '', storeConfig: undefined }
  }
  if (IS_WORKERD) throw new LockOptionError('renewInThread', true, NO_THREADS)
  if (externalOption !== undefined) {
    const reason = `cannot be combined with ${externalOption}: the worker thread opens its own connection and needs url, nodes or sentinels`
    throw new LockOptionError('renewInThread', true, reason)
  }
  const noEffect = `The renewInThread option has no effect with the ${name} store, whose locks survive a blocked event loop. Remove it`
  if (toWorkerConfig === undefined) warnings.warnOnce('NO_EFFECT', noEffect)
  return { stallHint: '', storeConfig: toWorkerConfig && { name, ...toWorkerConfig(settings, options) } }
}
