/**
 * A Redis server behind a proxy, and the faults that can be injected into it. For topologies whose clients only connect to configured
 * addresses.
 */

import { type RedisServer, startRedis } from '../../../../scripts/redis-server.mjs'
import { onOwnPort } from '../../../support/servers/ports.js'
import { RedisProxy } from '../../../support/servers/proxy.js'

export class GatedServer {
  private constructor(
    readonly server: RedisServer,
    readonly proxy: RedisProxy,
  ) {}

  static async start(args: readonly string[] = []): Promise<GatedServer> {
    const server = await onOwnPort((port) => startRedis({ port, args }))
    const proxy = await onOwnPort(async (port) => {
      const listener = new RedisProxy(server, port)
      await listener.accept()
      return listener
    })
    return new GatedServer(server, proxy)
  }

  async close(): Promise<void> {
    this.proxy.close()
    this.server.resume()
    await this.server.stop()
  }
}

/** Server arguments that persist each write before the reply. */
export const KEEPS_DATA: readonly string[] = ['--appendonly', 'yes', '--appendfsync', 'always']

/** A fault that can be injected into one server. */
export interface Harm {
  /** A description that follows "the server" or "two servers". */
  readonly what: string
  /** Injects the fault, and resolves to a function that ends it. */
  do(gated: GatedServer): Promise<() => Promise<void> | void>
}

/** The server restarts with the data that it has on disk. */
export const KILLED: Harm = {
  what: 'killed',
  async do({ server }) {
    await server.kill()
    return () => server.start()
  },
}

export const EMPTIED: Harm = {
  what: 'restarted without data',
  async do({ server }) {
    await server.restart()
    return () => {}
  },
}

export const STOPPED: Harm = {
  what: 'stopped (SIGSTOP)',
  async do({ server }) {
    await server.pause()
    return () => server.resume()
  },
}

export const CUT: Harm = {
  what: 'disconnected, with new connections refused',
  async do({ proxy }) {
    proxy.refuse()
    proxy.cut()
    return () => proxy.accept()
  },
}

export const RESET: Harm = {
  what: 'disconnected briefly',
  async do({ proxy }) {
    proxy.cut()
    return () => {}
  },
}

export const WITHOUT_SCRIPTS: Harm = {
  what: 'cleared of its scripts (SCRIPT FLUSH)',
  async do({ server }) {
    await server.command('SCRIPT', 'FLUSH')
    return () => {}
  },
}

export const SILENCED: Harm = {
  what: 'partitioned silently',
  async do({ proxy }) {
    proxy.blackHole()
    return () => proxy.heal('reset')
  },
}
