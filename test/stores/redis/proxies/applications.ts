/** The ways in which an application connects to a proxy: with a URL, or with a client that it uses for its own commands too. */

import { promisify } from 'node:util'
import { afterEach, expect } from 'vitest'
import type { HeldLock, Locksmith, LocksmithOptions } from '../../../../src/index.js'
import { configureLibrary, type Library, type RawClient } from '../../../support/clients/libraries.js'
import { useLocksmiths } from '../../../support/locksmiths.js'
import type { ExternalClientSpec } from '../../../support/processes/contender.js'
import type { RedisProxy } from '../../../support/servers/proxy.js'
import type { ProxyKind } from '../../../support/servers/shards.js'
import { settles } from '../../../support/util/settles.js'
import { until } from '../../../support/util/until.js'

const HOST = '127.0.0.1'

/** Stands for the built-in client in a list of client ids. */
export const URL_OPTION = 'a URL'

/**
 * The options with which a library sends none of HELLO, INFO and CLIENT when it connects, by its id in `scripts/client-matrix.mjs`. GLIDE
 * and haredis have no such options.
 */
const MINIMAL_HANDSHAKES: Readonly<Record<string, object>> = {
  'redis 6': { RESP: 2, disableClientInfo: true },
  // With `RESP: 2`, this version sends HELLO 2.
  'redis 5': { disableClientInfo: true },
  'redis 4': { disableClientInfo: true },
  'ioredis 6': { protocol: 2, enableReadyCheck: false, disableClientInfo: true },
  'ioredis 5': { enableReadyCheck: false, disableClientInfo: true },
  iovalkey: { enableReadyCheck: false },
  'redis 3': { no_ready_check: true },
  'redis 2': { no_ready_check: true },
  'redis 0.7': { no_ready_check: true },
}

export const CI_LIBRARIES = ['redis 6', 'ioredis 6']
export const CI_CLIENTS = [URL_OPTION, ...CI_LIBRARIES]
export const MATRIX_LIBRARIES = Object.keys(MINIMAL_HANDSHAKES).filter((id) => !CI_LIBRARIES.includes(id))

export type Handshake = 'default' | 'minimal'

export const getHandshake = ({ posesAsServer }: ProxyKind): Handshake => (posesAsServer ? 'default' : 'minimal')

const getClientOptions = (id: string, handshake: Handshake): object => (handshake === 'minimal' && MINIMAL_HANDSHAKES[id]) || {}

export function getClientLibrary(id: string, handshake: Handshake, options: object = {}): Library<number> {
  return configureLibrary(id, { ...getClientOptions(id, handshake), ...options })
}

/** Returns the arguments with which a worker process connects, for one of {@link CI_CLIENTS}. */
export function getWorkerArgs(
  id: string,
  handshake: Handshake,
  port: number,
): { locksmith: { url?: string }; client?: ExternalClientSpec } {
  if (id === URL_OPTION) return { locksmith: { url: `redis://${HOST}:${port}` } }

  const [module, options, address] = [id.replace(' ', '-'), getClientOptions(id, handshake), { host: HOST, port }]
  if (id.startsWith('ioredis')) return { locksmith: {}, client: { module, make: 'Redis', args: [{ ...address, ...options }] } }
  return { locksmith: {}, client: { module, make: 'createClient', args: [{ socket: address, ...options }] } }
}

export interface Application {
  readonly locksmith: Locksmith
  /** The application's client. Undefined with a URL. */
  readonly client: RawClient
  /** The codes of the locksmith's warnings so far. */
  readonly warningCodes: ReadonlySet<string>
  /** How often the application's client has started to reconnect. */
  readonly reconnectCount: number
  /** Asserts that a command of the application's own gets its reply. Does nothing with a URL. */
  expectOwnCommandWorks(): Promise<void>
}

export interface ApplicationOptions {
  readonly username?: string
  readonly password?: string
  readonly locksmith?: LocksmithOptions
}

let counterCount = 0

/** Returns a function that connects an application to a port. Its locksmith and its client are closed after the test. */
export function useApplications(): (id: string, handshake: Handshake, port: number, options?: ApplicationOptions) => Promise<Application> {
  const disposers: (() => Promise<void>)[] = []
  // Hooks run in reverse order, so the locksmiths are closed before their clients.
  afterEach(async () => {
    await Promise.all(disposers.splice(0).map((dispose) => dispose()))
  })
  const makeLocksmith = useLocksmiths()

  return async (id, handshake, port, { locksmith: options, ...login } = {}) => {
    const warningCodes = new Set<string>()
    const commonOptions: LocksmithOptions = { ...options, onWarning: ({ code }) => void warningCodes.add(code) }
    if (id === URL_OPTION) {
      const userinfo = login.password === undefined ? '' : `${login.username ?? ''}:${login.password}@`
      const locksmith = makeLocksmith({ ...commonOptions, url: `redis://${userinfo}${HOST}:${port}` })
      return { locksmith, client: undefined, warningCodes, reconnectCount: 0, expectOwnCommandWorks: async () => {} }
    }

    const { raw, dispose } = await settles(getClientLibrary(id, handshake, login).connect(port))
    disposers.push(dispose)
    const client: RawClient = raw
    const hasCallbacks = /^redis [023]/.test(id)
    const increment: (key: string) => Promise<number> = (hasCallbacks ? promisify(client.incr) : client.incr).bind(client)
    const application = {
      locksmith: makeLocksmith({ ...commonOptions, client }),
      client,
      warningCodes,
      reconnectCount: 0,
      expectOwnCommandWorks: async () => expect(await settles(increment(`counter:${++counterCount}`))).toBe(1),
    }
    client.on('reconnecting', () => application.reconnectCount++)
    return application
  }
}

/** By default, enough names for each of three servers to have some. */
export const createNames = (prefix: string, count = 24): string[] => Array.from({ length: count }, (_, index) => `${prefix}:${index}`)

export function acquireAtOnce(locksmith: Locksmith, names: readonly string[]): Promise<HeldLock[]> {
  return settles(Promise.all(names.map((name) => locksmith.acquire(name))))
}

export async function releaseAtOnce(locks: readonly HeldLock[]): Promise<void> {
  const results = await settles(Promise.all(locks.map((lock) => lock.release())))
  expect(results.filter(({ released }) => !released)).toEqual([])
}

/** Returns those names that `locksmith` can acquire. It asks for one at a time, so each request reaches the server of its name. */
export async function findFreeNames(locksmith: Locksmith, names: readonly string[]): Promise<string[]> {
  const freeNames: string[] = []
  for (const name of names) {
    const lock = await locksmith.tryAcquire(name)
    if (lock !== null) freeNames.push(name)
    await lock?.release()
  }
  return freeNames
}

/** Sends bursts through `relay`, until one script call acquires a whole burst. */
export async function waitUntilBatched(locksmith: Locksmith, relay: RedisProxy): Promise<void> {
  const names = createNames('batched')
  const rule = relay.onCommand(({ name, args }) => name.startsWith('EVAL') && Number(args[1]) >= names.length, 'pass')
  const isBurstBatched = async () => {
    const earlierHits = rule.hits
    const locks = await acquireAtOnce(locksmith, names)
    const isBatched = rule.hits > earlierHits
    await releaseAtOnce(locks)
    return isBatched
  }
  await until(isBurstBatched, { description: 'a burst shares one script call', timeoutMs: 2_000 })
  rule.off()
}
