/**
 * Closes the locksmith when the application shuts down. Nest's shutdown sequence is:
 *
 * 1. `onModuleDestroy`: many providers close their connections. Locked callbacks must finish first.
 * 2. `beforeApplicationShutdown`: providers may wait until the load balancer stops sending requests. Locks are still granted.
 * 3. The HTTP server stops accepting connections, and Nest waits for the remaining requests.
 * 4. `onApplicationShutdown`: the remaining providers close their connections. The locksmith is closed first.
 *
 * Nest calls each hook module by module, ordered by distance from the root module: farthest first in Nest 10, and nearest first, with
 * global modules last, since Nest 11. This module's distance is overridden so that it comes first.
 */

import type { Type } from '@nestjs/common'
import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core'
import type { Locksmith } from '../api.js'
import { getRotation } from './locksmith-proxy.js'

/** The default `drainMs` while an HTTP server is listening: the time that requests in flight have before their signals abort. */
const HTTP_DRAIN_MS = 2_000

/** A provider that implements Nest's shutdown hooks. Nest awaits each hook before it calls the next module's. */
export class ShutdownHooks {
  constructor(
    private readonly locksmith: Locksmith,
    private readonly drainMs: number | undefined,
    private readonly host: HttpAdapterHost,
  ) {}

  async onModuleDestroy(): Promise<void> {
    const rotation = getRotation(this.locksmith)
    const isListening = this.host.httpAdapter?.getHttpServer?.()?.listening === true
    if (rotation !== undefined) return rotation.rotate(this.drainMs ?? (isListening ? HTTP_DRAIN_MS : 0))
    // A test may have overridden the provider with a partial mock.
    await this.locksmith.close?.({ drainMs: this.drainMs })
  }

  async onApplicationShutdown(): Promise<void> {
    // A callback that started during the earlier hooks may need more locks, so its locksmith drains while the replacement is closed.
    const draining = this.drainMs ? getRotation(this.locksmith)?.rotate(this.drainMs, 0) : undefined
    await Promise.all([draining, this.locksmith.close?.({ drainMs: this.drainMs })])
  }
}

/** Makes Nest call a module's shutdown hooks before all others. Nest sorts the modules after it has instantiated all providers. */
export function prioritizeShutdownHooks(module: Type, modules: ModulesContainer): void {
  const moduleRefs = [...modules.values()]
  // The first module is Nest's global core module. Only since Nest 11 do global modules have the maximum distance.
  const isNearestFirst = moduleRefs[0]?.distance === Number.MAX_VALUE
  for (const moduleRef of moduleRefs) {
    if (moduleRef.metatype !== module) continue
    moduleRef.distance = isNearestFirst ? -1 : Number.MAX_VALUE
    // Since 12.8, Nest sorts by this priority first. It assigns one to each global module just before that, so the setter ignores it.
    Object.defineProperty(moduleRef, 'hooksPriority', { get: () => -1, set() {}, configurable: true })
  }
}
