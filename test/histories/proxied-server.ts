/**
 * A Redis server behind a proxy, and the faults that can be injected into it. For topologies whose clients only connect to configured
 * addresses.
 */

import { type RedisServer, startRedis } from '../../scripts/servers/redis-server.mjs'
import { withReservedPort } from '../support/servers/ports.js'
import { RedisProxy } from '../support/servers/proxy.js'

export class ProxiedServer {
  private constructor(
    readonly server: RedisServer,
    readonly proxy: RedisProxy,
  ) {}

  static async start(args: readonly string[] = []): Promise<ProxiedServer> {
    const server = await withReservedPort((port) => startRedis({ port, args }))
    const proxy = await withReservedPort(async (port) => {
      const listener = new RedisProxy(server, port)
      await listener.accept()
      return listener
    })
    return new ProxiedServer(server, proxy)
  }

  async close(): Promise<void> {
    this.proxy.close()
    this.server.resume()
    await this.server.stop()
  }
}

/** Server arguments that persist each write before the reply. */
export const PERSISTENCE_ARGS: readonly string[] = ['--appendonly', 'yes', '--appendfsync', 'always']

/** A fault that can be injected into one server. */
export interface ServerFault {
  /** A description that follows "the server" or "two servers". */
  readonly description: string
  /** Injects the fault, and resolves to a function that ends it. */
  inject(gated: ProxiedServer): Promise<() => Promise<void> | void>
}

/** The server restarts with the data that it has on disk. */
export const KILLED: ServerFault = {
  description: 'killed',
  async inject({ server }) {
    await server.kill()
    return () => server.start()
  },
}

export const RESTARTED_EMPTY: ServerFault = {
  description: 'restarted without data',
  async inject({ server }) {
    await server.restart()
    return () => {}
  },
}

export const STOPPED: ServerFault = {
  description: 'stopped (SIGSTOP)',
  async inject({ server }) {
    await server.pause()
    return () => server.resume()
  },
}

export const CUT: ServerFault = {
  description: 'disconnected, with new connections refused',
  async inject({ proxy }) {
    proxy.refuse()
    proxy.resetConnections()
    return () => proxy.accept()
  },
}

export const RESET: ServerFault = {
  description: 'disconnected briefly',
  async inject({ proxy }) {
    proxy.resetConnections()
    return () => {}
  },
}

export const SCRIPTS_FLUSHED: ServerFault = {
  description: 'cleared of its scripts (SCRIPT FLUSH)',
  async inject({ server }) {
    await server.command('SCRIPT', 'FLUSH')
    return () => {}
  },
}

export const BLACK_HOLE: ServerFault = {
  description: 'partitioned silently',
  async inject({ proxy }) {
    proxy.blackHole()
    return () => proxy.heal('reset')
  },
}
