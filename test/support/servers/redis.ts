import { afterAll, afterEach, beforeAll, beforeEach, inject } from 'vitest'
import { BareRedis, type Reply } from '../../../scripts/servers/bare-redis.mjs'
import { type RedisServer, type StartOptions, startRedis } from '../../../scripts/servers/redis-server.mjs'
import { type Counts, getIncreases } from '../util/leaks.js'
import { eventually } from '../util/until.js'

const NO_SERVER = 'no Redis server is running: move setup that needs one into beforeEach, which is skipped without a server'
const HOUR_MS = 3_600_000
const GRACE_KEY = /\{\d+\}:grace$/
/** How long the last token may outlive its lock, with a margin for rounding and slow tests. */
const TOKEN_TTL_MS = HOUR_MS + 600_000

/** One line of CLIENT LIST. `fields` has all fields; `sub` counts the subscribed channels, patterns and shard channels. */
export interface ClientInfo {
  readonly id: number
  readonly name: string
  readonly sub: number
  readonly fields: Readonly<Record<string, string>>
}

/** A key that a test left in Redis. */
export interface Leftover {
  readonly key: string
  readonly type: string
  /** -1 if the key never expires. */
  readonly ttlMs: number
  /** The field names, if the key is a hash. */
  readonly fields: readonly string[]
  /** How far the `token` field, if present, is ahead of the server's clock. */
  readonly aheadMs: number
}

export interface UseOptions extends Omit<StartOptions, 'redis'> {
  /** The tests use separate prefixes, so the server is not flushed between them. */
  readonly shared?: boolean
  /** Environment variables for the server, read when it starts. */
  readonly env?: Readonly<Record<string, string>>
}

/**
 * Starts a Redis server before the first test of a file or suite, flushes it before each test, and stops it after the last. If Redis is
 * not installed, the tests are skipped with the reason.
 *
 * Call it at the top of the file, or in a `describe`. The result can be used from `beforeEach` on.
 */
export function useRedis({ shared = false, env, ...options }: UseOptions = {}): TestRedis {
  const program = inject('redisProgram')
  const redis = new TestRedis(options.password)
  if (program.path === null) {
    beforeEach(({ skip }) => skip(program.reason))
    return redis
  }
  beforeAll(async () => {
    redis.server = await startRedis({ ...options, redis: { ...program, env } })
  })
  if (!shared) beforeEach(() => redis.flush())
  afterEach(() => redis.disconnect())
  afterAll(() => redis.server.stop())
  return redis
}

/** Controls and inspects a server without going through the library. */
export class TestRedis {
  #server: RedisServer | undefined
  #control: { client: Promise<BareRedis>; pid: number } | undefined
  readonly #clients: BareRedis[] = []
  /** Counts of the commands that the harness sent, to distinguish them from the library's. */
  readonly #harnessCalls: Record<string, number> = {}

  constructor(private readonly password?: string) {}

  /** For killing, pausing and restarting the server. */
  get server(): RedisServer {
    if (!this.#server) throw new Error(NO_SERVER)
    return this.#server
  }

  set server(server: RedisServer) {
    this.#server = server
  }

  get host(): string {
    return this.server.host
  }

  get port(): number {
    return this.server.port
  }

  get url(): string {
    return this.server.url
  }

  /** Sends a command on the harness's connection. {@link countCommands} does not count it. @throws ReplyError */
  async command(...args: readonly (string | number | Buffer)[]): Promise<Reply> {
    const client = await this.control()
    // The server counts some commands together with their subcommand. Only one of the two names appears in its statistics.
    for (const parts of [args.slice(0, 1), args.slice(0, 2)]) {
      const name = parts.join('|').toLowerCase()
      this.#harnessCalls[name] = (this.#harnessCalls[name] ?? 0) + 1
    }
    return client.command(...args)
  }

  /** Opens a connection that is closed after the test. */
  async connect(): Promise<BareRedis> {
    const client = await BareRedis.connect({ port: this.port, password: this.password })
    this.#clients.push(client)
    return client
  }

  /** Removes all keys; scripts stay loaded. */
  async flush(): Promise<void> {
    await this.command('FLUSHALL')
  }

  /** Omits grace records, which every used prefix keeps. */
  async keys(pattern = '*'): Promise<string[]> {
    const keys: string[] = await this.command('KEYS', pattern)
    return keys.filter((key) => !GRACE_KEY.test(key)).sort()
  }

  /**
   * Counts the commands that the server executed while `work` ran, by lowercase name, with subcommands as `client|setinfo`. Commands
   * called by a script are counted in addition to the script itself (`evalsha`).
   */
  async countCommands<T>(work: () => Promise<T> | T): Promise<{ result: T; calls: Counts; total: number }> {
    const before = await this.commandStats()
    const result = await work()
    const calls = getIncreases(before, await this.commandStats())
    return { result, calls, total: Object.values(calls).reduce((sum, count) => sum + count, 0) }
  }

  /** Lists all connections except the harness's own. */
  async clientList(): Promise<ClientInfo[]> {
    const ownId = await this.command('CLIENT', 'ID')
    const lines: string[] = (await this.command('CLIENT', 'LIST')).trim().split('\n')
    return lines.map(parseClient).filter(({ id }) => id !== ownId)
  }

  /** Kills the connections that match `filter`, by default all except replication links. Returns their count. */
  async killClients(filter: (client: ClientInfo) => boolean = (client) => !/[MS]/.test(client.fields.flags ?? '')): Promise<number> {
    const victims = (await this.clientList()).filter(filter)
    const counts: number[] = await Promise.all(victims.map(({ id }) => this.command('CLIENT', 'KILL', 'ID', id)))
    return counts.reduce((sum, count) => sum + count, 0)
  }

  /** Returns an atomic snapshot of all keys that start with `prefix`, except for grace records, which every used prefix keeps. */
  async leftovers(prefix = ''): Promise<Leftover[]> {
    const rows: [string, string, number, string[], number][] = await this.command('EVAL', LIST_KEYS, 0)
    return rows
      .map(([key, type, ttlMs, fields, aheadMs]) => ({ key, type, ttlMs, fields, aheadMs }))
      .filter((leftover) => leftover.key.startsWith(prefix) && !isGraceRecord(leftover))
  }

  /**
   * Asserts that only `allowed` keys start with `prefix`; an empty prefix matches all keys. Waits up to `withinMs` (default 2,000) for
   * background cleanup, and returns immediately if the server is clean.
   */
  async expectEmpty(prefix: string, allowed: RegExp | ((leftover: Leftover) => boolean) = () => false, withinMs = 2_000): Promise<void> {
    const isAllowed = (leftover: Leftover) => (allowed instanceof RegExp ? allowed.test(leftover.key) : allowed(leftover))
    await eventually(
      async () => {
        const unexpected = (await this.leftovers(prefix)).filter((leftover) => !isAllowed(leftover))
        if (unexpected.length > 0) throw new Error(`unexpected keys: ${unexpected.map((leftover) => JSON.stringify(leftover)).join(', ')}`)
      },
      { description: 'Redis has no unexpected keys', timeoutMs: withinMs },
    )
  }

  /** Asserts that at most the last token of each lock remains: a hash with a TTL and only a `token` field. */
  expectOnlyTokens(prefix = '__halocksmith:', withinMs?: number): Promise<void> {
    return this.expectEmpty(prefix, isLastToken, withinMs)
  }

  /** Closes what {@link connect} opened. */
  disconnect(): void {
    for (const client of this.#clients.splice(0)) client.close()
  }

  private async commandStats(): Promise<Counts> {
    // The statistics in an INFO reply do not include that INFO command.
    const harnessCalls = { ...this.#harnessCalls }
    const info: string = await this.command('INFO', 'commandstats')
    const stats: Record<string, number> = {}
    for (const [, name = '', calls] of info.matchAll(/^cmdstat_(.+?):calls=(\d+)/gm))
      stats[name] = Number(calls) - (harnessCalls[name] ?? 0)
    return stats
  }

  /** Reuses one connection until it closes or the server restarts, so that the harness barely affects what it measures. */
  private control(): Promise<BareRedis> {
    if (this.#control?.pid === this.server.pid) return this.#control.client
    const control = { client: BareRedis.connect({ port: this.port, password: this.password }), pid: this.server.pid }
    this.#control = control
    const forget = () => {
      if (this.#control === control) this.#control = undefined
    }
    control.client.then((client) => client.closed).then(forget, forget)
    return control.client
  }
}

const LIST_KEYS = `
local rows, now = {}, redis.call('TIME')[1] * 1000
for _, key in ipairs(redis.call('KEYS', '*')) do
  local type = redis.call('TYPE', key).ok
  local token = type == 'hash' and tonumber(redis.call('HGET', key, 'token') or 0)
  rows[#rows + 1] = { key, type, redis.call('PTTL', key), type == 'hash' and redis.call('HKEYS', key) or {}, math.max(0, (token or 0) / 1000 - now) }
end
return rows`

/** Whether a key is a grace record that will expire. */
function isGraceRecord({ key, type, ttlMs }: Leftover): boolean {
  return GRACE_KEY.test(key) && type === 'hash' && ttlMs > 0
}

/** Whether a key is a free lock's last token: a hash with only `token`, which expires about an hour after now or after the token's time. */
export function isLastToken({ type, fields, ttlMs, aheadMs }: Leftover): boolean {
  return type === 'hash' && fields.length === 1 && fields[0] === 'token' && ttlMs >= 0 && ttlMs <= TOKEN_TTL_MS + aheadMs
}

/** Whether a key is the expected residue of a free lock: its last token, and tombstones that last half a minute. */
export function isExpectedResidue(leftover: Leftover): boolean {
  if (isLastToken(leftover)) return true
  const others = leftover.fields.filter((field) => field !== 'token' && field !== 'gone')
  return (
    leftover.type === 'hash' &&
    leftover.ttlMs > 0 &&
    leftover.fields.includes('gone') &&
    others.every((field) => /^[\w-]{22}\.\w+$/.test(field))
  )
}

function parseClient(line: string): ClientInfo {
  const fields = Object.fromEntries(line.split(' ').map((part) => [part.slice(0, part.indexOf('=')), part.slice(part.indexOf('=') + 1)]))
  const sub = Number(fields.sub ?? 0) + Number(fields.psub ?? 0) + Number(fields.ssub ?? 0)
  return { id: Number(fields.id), name: fields.name ?? '', sub, fields }
}
