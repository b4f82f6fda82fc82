/**
 * Closes the locksmith when the application shuts down, in the order of Nest's hooks:
 *
 * 1. `onModuleDestroy`: many providers close their connections. Functions under a lock end before that.
 * 2. `beforeApplicationShutdown`: providers may wait until no more requests are sent to this process. Locks are granted as before.
 * 3. The server accepts no more connections, and Nest waits for the last requests.
 * 4. `onApplicationShutdown`: the other providers close their connections. The locksmith is closed before that.
 *
 * Nest calls each hook module by module, by their distance from the root: in Nest 10 the farthest first, since Nest 11 the nearest first,
 * with global modules last. So we set the distance of this module to the value that comes first.
 */

import type { Type } from '@nestjs/common'
import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core'
import type { Locksmith } from '../index.js'
import { getRotation } from './locksmith-proxy.js'

/** The default of `drainMs` while an HTTP server runs: how long requests have to end undisturbed. */
const REQUEST_MS = 2_000

/** A provider with Nest's hooks. Nest waits for each before it calls those of the next module. */
export class ShutdownHooks {
  constructor(
    private readonly locksmith: Locksmith,
    private readonly drainMs: number | undefined,
    private readonly host: HttpAdapterHost,
  ) {}

  async onModuleDestroy(): Promise<void> {
    const shifts = getRotation(this.locksmith)
    const hasRequests = this.host.httpAdapter?.getHttpServer?.()?.listening === true
    if (shifts !== undefined) return shifts.rotate(this.drainMs ?? (hasRequests ? REQUEST_MS : 0))
    // A test may have replaced the locksmith by an object with only the methods that it needs.
    await this.locksmith.close?.({ drainMs: this.drainMs })
  }

  async onApplicationShutdown(): Promise<void> {
    await this.locksmith.close?.({ drainMs: this.drainMs })
  }
}

/** Makes Nest call the hooks of a module before all others. It sorts them after all providers have been made. */
export function prioritizeShutdownHooks(module: Type, modules: ModulesContainer): void {
  const all = [...modules.values()]
  // The first module is Nest's own, which is global. Only since Nest 11 does that give it the largest distance.
  const isNearestFirst = all[0]?.distance === Number.MAX_VALUE
  for (const one of all) {
    if (one.metatype === module) one.distance = isNearestFirst ? -1 : Number.MAX_VALUE
  }
}
