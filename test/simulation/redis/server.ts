/** A simulated Redis server: its connections, Pub/Sub, script cache and restarts. Its data is in a database of the real server. */

import { createHash } from 'node:crypto'
import type { History } from '../history.js'
import type { Throughput } from '../world/throughput.js'
import { EPOCH_MS, type World } from '../world/world.js'
import type { LuaHost } from './lua-host.js'
import type { SimulatedSocket } from './socket.js'

/** The real server has 16 databases. The upper half holds the snapshots. */
const SNAPSHOT_OFFSET = 8
/** Has the data of a single server's replica, or of its AOF. */
const LAGGING_DATABASE = 0
const NO_REPLICATION_ID = '0'.repeat(40)
/** For how long a server has been running before its first use. */
const INITIAL_UPTIME_MS = 60_000
const VOTER_KEY = '__halocksmith:voter'
/** The index in the reply of `lua/ops/check-grace.lua`. */
const IS_REPLACED_FIELD = 8
const SERVER_ID_PREFIX = 'halocksmith server '
const digests = new Map<string, string>()

export interface ServerSettings {
  /** `appendfsync always`. */
  readonly isDurable: boolean
  readonly hasResp3: boolean
  /** It has an AOF even if it is not durable. */
  readonly hasAof?: boolean
  readonly hasReplica?: boolean
  readonly evicts?: boolean
}

export class RedisServer {
  readonly name: string
  /** The connections that appear to be open. */
  readonly sockets = new Set<SimulatedSocket>()
  readonly scripts = new Map<string, string>()
  runId = ''
  clockOffsetMs = EPOCH_MS
  hungUntilMs = 0
  slowdown = { untilMs: 0, latencyMs: 0 }
  /** Learns what the processes do with the grace record. */
  observer: Pick<History, 'onGraceRecordWritten' | 'verificationCalls'> | undefined
  private runCount = 0
  /** Each run has a replication ID of its own. A promoted replica and a server that has loaded a snapshot also show the previous one. */
  private formerReplicationId = NO_REPLICATION_ID
  private snapshotReplicationId = NO_REPLICATION_ID
  private startedAtMs = -INITIAL_UPTIME_MS
  private reachableAtMs = 0
  private loadedAtMs = 0

  constructor(
    private readonly world: World,
    private readonly host: LuaHost,
    private readonly database: number,
    private readonly settings: ServerSettings,
    private readonly throughput: Throughput | undefined,
  ) {
    this.name = `r${database}`
    this.newRun()
    this.flush()
    this.save()
  }

  get isDown(): boolean {
    return this.world.nowMs < this.reachableAtMs
  }

  get hasLoadingPhase(): boolean {
    return this.reachableAtMs < this.loadedAtMs
  }

  private get replicationId(): string {
    return `${this.runId}f`
  }

  getExtraLatencyMs(atMs: number): number {
    return atMs < this.slowdown.untilMs ? this.slowdown.latencyMs : 0
  }

  /** Makes the server a member of a quorum that has been in use. A new one would be quarantined after any early fault. */
  writeVoterRecord(): void {
    this.host.command('SELECT', `${this.database}`)
    this.host.command('HSET', VOTER_KEY, 'until', '0', 'longest', '30000', 'run', this.runId)
  }

  flush(): void {
    this.host.clear(this.database)
  }

  save(): void {
    this.host.copy(this.database, this.database + SNAPSHOT_OFFSET)
    this.snapshotReplicationId = this.replicationId
  }

  saveLaggingCopy(): void {
    this.host.copy(this.database, LAGGING_DATABASE)
  }

  /** Returns false if there is no key. */
  evictKey(): boolean {
    const key = this.world.dice.pick(this.host.listKeys(this.database))
    if (key === undefined) return false
    this.world.log?.('', `FAULT ${this.name} evicts ${key}`)
    this.host.command('DEL', key)
    return true
  }

  /** Returns the true time of the last use that the grace record shows, if there is one. */
  readLastUseMs(): number | undefined {
    const [key] = this.host.listKeys(this.database, '*}:grace')
    const used = key === undefined ? null : this.host.command('HGET', key, 'used')
    return used === null ? undefined : Number(used) - this.clockOffsetMs
  }

  /** The server refuses connections, and then replies `LOADING` for the rest of the time. */
  restart(durationMs: number, data: 'all data' | 'a snapshot' | 'an incomplete AOF' | 'no data'): void {
    const { world } = this
    world.log?.('', `FAULT ${this.name} is down for ${durationMs.toFixed(0)} ms, and restarts with ${data}`)
    this.goDown(durationMs)
    this.reachableAtMs = this.loadedAtMs - durationMs * world.dice.pick([0, 0, 0.5])
    this.startedAtMs = this.reachableAtMs
    this.formerReplicationId = data === 'a snapshot' ? this.snapshotReplicationId : NO_REPLICATION_ID
    if (data === 'a snapshot') this.host.copy(this.database + SNAPSHOT_OFFSET, this.database)
    else if (data === 'an incomplete AOF') this.host.copy(LAGGING_DATABASE, this.database)
    else if (data === 'no data') this.flush()
  }

  /** The address refuses connections, and then leads to a server that has been running for some time. */
  replace(durationMs: number, successor: 'a lagging replica' | 'an empty server'): void {
    this.world.log?.('', `FAULT ${this.name} is down for ${durationMs.toFixed(0)} ms, and is replaced by ${successor}`)
    const isReplica = successor === 'a lagging replica'
    this.formerReplicationId = isReplica ? this.replicationId : NO_REPLICATION_ID
    this.goDown(durationMs)
    this.reachableAtMs = this.loadedAtMs
    this.startedAtMs = -INITIAL_UPTIME_MS
    if (isReplica) this.host.copy(LAGGING_DATABASE, this.database)
    else this.flush()
  }

  /** The server refuses connections for the rest of the run. */
  stop(): void {
    this.world.log?.('', `FAULT ${this.name} stops`)
    for (const socket of this.sockets) socket.reset()
    this.newRun()
    this.reachableAtMs = Number.POSITIVE_INFINITY
  }

  /** With a limited throughput, a command waits for all earlier ones. A script takes time for each of its keys. */
  receive(socket: SimulatedSocket, command: string[]): void {
    if (this.throughput === undefined) return this.execute(socket, command)
    const [name = '', script, keyCount] = command
    const operationCount = name.toUpperCase().startsWith('EVAL') && !isServerQuery(script) ? Number(keyCount) : 0
    this.world.at(this.throughput.enqueue(operationCount), () => this.execute(socket, command))
  }

  private goDown(durationMs: number): void {
    for (const socket of this.sockets) socket.reset()
    this.newRun()
    this.scripts.clear()
    this.hungUntilMs = 0
    this.loadedAtMs = Math.max(this.loadedAtMs, this.world.nowMs + durationMs)
  }

  private execute(socket: SimulatedSocket, [name = '', ...args]: string[]): void {
    const command = name.toUpperCase()
    if (command.endsWith('SUBSCRIBE')) {
      for (const channel of args) {
        socket.channels[command === 'SUBSCRIBE' ? 'add' : 'delete'](channel)
        push(socket, [command.toLowerCase(), channel, socket.channels.size])
      }
      return
    }
    const reply = this.getReply(socket, command, args)
    const isLockReply = command.startsWith('EVAL') && !isServerQuery(args[0]) && args[2] !== VOTER_KEY && !(reply instanceof Error)
    socket.reply(encode(reply), isLockReply ? socket.onScriptReply : undefined)
  }

  private getReply(socket: SimulatedSocket, command: string, args: string[]): unknown {
    if (command === 'CLIENT') return 'OK'
    if (command === 'INFO') return this.getInfo()
    if (command === 'CONFIG') return ['appendfsync', this.settings.isDurable ? 'always' : 'everysec', 'no-appendfsync-on-rewrite', 'no']
    if (command === 'HELLO') {
      if (!this.settings.hasResp3) return new Error("ERR unknown command 'HELLO'")
      socket.protocol = 3
      return ['proto', 3]
    }
    if (this.world.nowMs < this.loadedAtMs) return new Error('LOADING Redis is loading the dataset in memory')
    if (command === 'GET') return null
    if (command === 'SCAN') return ['0', this.host.listKeys(this.database, args[2])]
    if (!command.startsWith('EVAL')) throw new Error(`the simulated Redis server does not know this command: ${command}`)
    const [script = '', keyCount, ...rest] = args
    if (isServerQuery(script)) return `${SERVER_ID_PREFIX}${this.runId}`
    if (command === 'EVAL') this.scripts.set(getDigest(script), script)
    const source = command === 'EVAL' ? script : this.scripts.get(script)
    if (source === undefined) return new Error('NOSCRIPT No matching script. Please use EVAL.')
    return this.runScript(socket, source, rest.splice(0, Number(keyCount)), rest)
  }

  private runScript({ link }: SimulatedSocket, source: string, keys: string[], args: string[]): unknown {
    const { world, sockets } = this
    const nowUs = Math.floor((world.nowMs + this.clockOffsetMs) * 1_000)
    const state = [this.database, Math.floor(nowUs / 1e6), nowUs % 1e6, this.toSeconds(this.startedAtMs), this.getInfo()].join(' ')
    const subscriptions = [...sockets].flatMap(({ channels }) => [...channels])
    const [reply, ...published] = this.host.run(source, keys, [state, ` ${subscriptions.join('  ')} `, ...args])
    world.log?.(this.name, `  ${link.process.name} ${describe(keys, args, reply)}`)
    const revision = findRevision(args, reply)
    if (revision !== undefined) this.observer?.onGraceRecordWritten(link.process)
    for (const [channel, message] of published) {
      const receivers = [...sockets].filter(({ channels }) => channels.has(channel))
      if (/grace:\d+$/.test(channel)) {
        const subscribers = receivers.map((socket) => socket.link.process)
        this.observer?.verificationCalls.push({ atMs: world.nowMs, isFirst: revision?.lacksStamp === true, subscribers })
      }
      for (const socket of receivers) {
        world.log?.(this.name, `    notifies ${socket.link.process.name}: ${message.replace(/ \w{40}$/, '')}`)
        if (!socket.link.losesNotification()) push(socket, ['message', channel, message])
      }
    }
    return reply
  }

  private getInfo(): string {
    const { isDurable, hasAof = false, hasReplica = false, evicts = false } = this.settings
    const fields = {
      redis_mode: 'standalone',
      run_id: this.runId,
      uptime_in_seconds: this.toSeconds(this.world.nowMs) - this.toSeconds(this.startedAtMs),
      role: 'master',
      connected_slaves: Number(hasReplica),
      master_replid: this.replicationId,
      master_replid2: this.formerReplicationId,
      aof_enabled: Number(isDurable || hasAof),
      maxmemory: evicts ? 2 ** 30 : 0,
      maxmemory_policy: evicts ? 'volatile-lru' : 'noeviction',
    }
    return Object.entries(fields)
      .map(([name, value]) => `${name}:${value}\r\n`)
      .join('')
  }

  /** Converts a true time to whole seconds on the server's clock. */
  private toSeconds(atMs: number): number {
    return Math.floor((atMs + this.clockOffsetMs) / 1_000)
  }

  private newRun(): void {
    this.runId = `${this.database}a${++this.runCount}`
  }
}

/** Returns undefined unless `lua/ops/check-grace.lua` has replaced the record in this call. */
function findRevision(operations: readonly string[], reply: unknown): { lacksStamp: boolean } | undefined {
  const replies = Array.isArray(reply) ? reply.slice(1) : []
  for (const [index, operation] of operations.entries()) {
    const stamp = /^(?:\S+ )?\+?K(?: \S+){4} (\S+) /.exec(operation)?.[1]
    const isReplaced = replies[index]?.[IS_REPLACED_FIELD] === 1
    if (stamp !== undefined && isReplaced) return { lacksStamp: stamp === '-' }
  }
  return undefined
}

/** Whether a script is that of `protocol/single-server-query.ts`, which is far shorter than the script of the locks. */
function isServerQuery(script = ''): boolean {
  return script.length < 1_000 && script.includes(SERVER_ID_PREFIX)
}

function getDigest(source: string): string {
  if (!digests.has(source)) digests.set(source, createHash('sha1').update(source).digest('hex'))
  return digests.get(source) as string
}

function push(socket: SimulatedSocket, message: unknown[]): void {
  socket.reply(`${socket.protocol === 3 ? '>' : '*'}${encode(message).slice(1)}`)
}

function encode(value: unknown): string {
  if (value instanceof Error) return `-${value.message}\r\n`
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encode).join('')}`
  if (typeof value === 'string') return `$${Buffer.byteLength(value)}\r\n${value}\r\n`
  return value === null ? '$-1\r\n' : `:${value}\r\n`
}

/** Shows each operation with its reply. `src/store/redis/lua/ops/` documents both. */
function describe(keys: readonly string[], args: readonly string[], reply: unknown): string {
  if (keys[0] === VOTER_KEY) return `marks the voter record with ${args.join(', ')}: was ${reply}`
  const replies = typeof reply === 'string' ? reply.split('\n') : reply
  const operations = keys.map((key, i) => {
    const operation = `${args[i]}`.replace(/^\d+ /, '').replace(/ \[.*/s, '')
    return `${/{(.*)}/.exec(key)?.[1]}: ${operation} -> ${Array.isArray(replies) ? replies[i + 1] : replies}`
  })
  return operations.join('; ').replace(/\S*(\S{3}\.\d+ )/g, '$1')
}
