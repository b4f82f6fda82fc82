/** Server and network failures that the fault tests apply to holders and waiters. */

import { type DedicatedServerOptions, type FaultFixture, PERSISTENCE_ARGS } from './fixture.js'

/** A failure that keeps the server unreachable from `begin` until `end`. */
export interface Outage {
  readonly label: string
  /** No connection error is reported: the outage is detected only by requests that time out after two seconds. */
  readonly silent: boolean
  /** Options of the dedicated server, if the server itself fails. Undefined if the network fails. */
  readonly dedicatedServer?: DedicatedServerOptions
  begin(fixture: FaultFixture): Promise<void> | void
  end(fixture: FaultFixture): Promise<void> | void
}

export const SERVER_KILLED: Outage = {
  label: 'a killed server',
  silent: false,
  dedicatedServer: { args: PERSISTENCE_ARGS },
  begin: ({ server }) => server.kill(),
  end: ({ server }) => server.start(),
}

export const SERVER_PAUSED: Outage = {
  label: 'a paused server',
  silent: true,
  dedicatedServer: {},
  begin: ({ server }) => server.pause(),
  end: ({ server }) => server.resume(),
}

export const CONNECTION_RESET: Outage = {
  label: 'a connection reset',
  silent: false,
  begin({ proxy }) {
    proxy.refuse()
    proxy.resetConnections()
  },
  end: ({ proxy }) => proxy.accept(),
}

export const BLACK_HOLE: Outage = {
  label: 'a black hole',
  silent: true,
  begin: ({ proxy }) => proxy.blackHole(),
  end: ({ proxy }) => proxy.heal(),
}

/** A disruption after which the server is available again immediately. */
export interface Disruption {
  readonly label: string
  inject(fixture: FaultFixture): Promise<unknown>
}

/** Disruptions that preserve all lock data. */
export const LOSSLESS_DISRUPTIONS: readonly Disruption[] = [
  {
    label: 'a restart with persistence',
    async inject({ server }) {
      await server.kill()
      await server.start()
    },
  },
  { label: 'SCRIPT FLUSH', inject: ({ redis }) => redis.command('SCRIPT', 'FLUSH') },
  { label: 'CLIENT KILL of subscribers', inject: ({ redis }) => redis.killClients(({ sub }) => sub > 0) },
  { label: 'CLIENT KILL of all clients', inject: ({ redis }) => redis.killClients() },
]

export const RESTART_WITH_DATA_LOSS: Disruption = { label: 'a restart with data loss', inject: ({ server }) => server.restart() }
