/** Creates a client that connects where another one does. The driver has no public way: its constructor rejects parsed options. */

import { type Client, type ClientOptions, CONNECT_TIMEOUT_MS } from './client.js'

const DRIVER_CONNECT_TIMEOUT_MS = 30_000
/** Before 6.17, closing a client leaves a connection open while it awaits a reply. The store's own timeouts are much shorter. */
const SOCKET_TIMEOUT_MS = 60_000

/** These keep the driver's defaults. All other options are copied, so that none is missed that selects a server or a user. */
const NOT_COPIED = [
  // They could make a renewal wait or fail.
  ...['maxPoolSize', 'minPoolSize', 'maxConnecting', 'waitQueueTimeoutMS', 'readPreference'],
  // It can leave a reply unread, which the next command then receives.
  'timeoutMS',
  // Locks are not encrypted, and closing the duplicate would close the application's encrypter.
  ...['autoEncryption', 'autoEncrypter', 'encrypter'],
  'monitorCommands',
]

/** Includes the replica set that the client has found. The hosts of its URL may be down by now, or belong to another deployment. */
export function readOptions({ options, topology }: Client): ClientOptions {
  if (topology?.description.maxSetVersion == null) return options

  const { setName, servers } = topology.description
  const hosts = [...options.hosts, ...Array.from(servers.values(), ({ hostAddress }) => hostAddress)]
  const distinctHosts = [...new Map(hosts.map((host) => [`${host}`, host])).values()]
  return { ...options, hosts: distinctHosts, replicaSet: setName, srvHost: undefined, srvMaxHosts: 0 }
}

export function duplicate(source: Client, options: ClientOptions): Client {
  // The constructor of an application's subclass may take other arguments.
  let DriverClient = source.constructor as new (url: string) => Client
  while (Object.getPrototypeOf(DriverClient).prototype?.startSession) DriverClient = Object.getPrototypeOf(DriverClient)

  const copy = new DriverClient('mongodb://replaced.invalid')
  const defaults = Object.fromEntries(NOT_COPIED.map((name) => [name, copy.options[name]]))
  Object.assign(copy.s.options, options, defaults, {
    // The driver writes the results of an SRV lookup into this array.
    hosts: [...options.hosts],
    connectTimeoutMS: options.connectTimeoutMS === DRIVER_CONNECT_TIMEOUT_MS ? CONNECT_TIMEOUT_MS : options.connectTimeoutMS,
    socketTimeoutMS: SOCKET_TIMEOUT_MS,
  })
  // They cache the token of an OIDC callback, which may ask a person to log in.
  copy.s.authProviders = source.s.authProviders
  return copy
}
