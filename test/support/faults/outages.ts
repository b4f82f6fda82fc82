/** Server and network failures that the fault tests apply to holders and waiters. */

import { KEEPS_DATA, type Lab, type OwnServer } from './lab.js'

/** A failure that keeps the server unreachable from `begin` until `end`. */
export interface Outage {
  readonly what: string
  /** No connection error is reported: the outage is detected only by requests that time out after two seconds. */
  readonly silent: boolean
  /** Options of the dedicated server, if the server itself fails. Undefined if the network fails. */
  readonly own?: OwnServer
  begin(fixture: Lab): Promise<void> | void
  end(fixture: Lab): Promise<void> | void
}

export const KILLED: Outage = {
  what: 'a killed server',
  silent: false,
  own: { args: KEEPS_DATA },
  begin: ({ server }) => server.kill(),
  end: ({ server }) => server.start(),
}

export const PAUSED: Outage = {
  what: 'a paused server',
  silent: true,
  own: {},
  begin: ({ server }) => server.pause(),
  end: ({ server }) => server.resume(),
}

export const CUT: Outage = {
  what: 'a connection reset',
  silent: false,
  begin({ proxy }) {
    proxy.refuse()
    proxy.cut()
  },
  end: ({ proxy }) => proxy.accept(),
}

export const BLACK_HOLE: Outage = {
  what: 'a black hole',
  silent: true,
  begin: ({ proxy }) => proxy.blackHole(),
  end: ({ proxy }) => proxy.heal(),
}

/** A disruption after which the server is available again immediately. */
export interface Disturbance {
  readonly what: string
  happens(fixture: Lab): Promise<unknown>
}

/** Disruptions that preserve all lock data. */
export const HARMLESS: readonly Disturbance[] = [
  {
    what: 'a restart with persistence',
    async happens({ server }) {
      await server.kill()
      await server.start()
    },
  },
  { what: 'SCRIPT FLUSH', happens: ({ redis }) => redis.command('SCRIPT', 'FLUSH') },
  { what: 'CLIENT KILL of subscribers', happens: ({ redis }) => redis.killClients(({ sub }) => sub > 0) },
  { what: 'CLIENT KILL of all clients', happens: ({ redis }) => redis.killClients() },
]

export const RESTART_WITHOUT: Disturbance = { what: 'a restart with data loss', happens: ({ server }) => server.restart() }
