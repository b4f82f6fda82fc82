/** A simulated Redis server: its connections, Pub/Sub, script cache and restarts. Its data is in a database of the real server. */

import { createHash } from 'node:crypto'
import type { Throughput } from '../world/throughput.js'
import { EPOCH_MS, type World } from '../world/world.js'
import type { LuaHost } from './lua-host.js'
import type { SimulatedSocket } from './socket.js'

/** The real server has 16 databases. The upper half holds the snapshots. */
const SNAPSHOT_OFFSET = 8
const VOTER_KEY = '__halocksmith:voter'
const digests = new Map<string, string>()

export interface ServerSettings {
  /** `appendfsync always`. */
  readonly isDurable: boolean
  readonly hasResp3: boolean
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
  private runCount = 0
  private startedAtMs = -60_000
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
    return this.world.nowMs < this.startedAtMs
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
  }

  /** The server refuses connections, and then replies `LOADING` for the rest of the time. */
  restart(durationMs: number, data: 'all data' | 'a snapshot' | 'no data'): void {
    const { world } = this
    world.log?.('', `FAULT ${this.name} is down for ${durationMs.toFixed(0)} ms, and restarts with ${data}`)
    for (const socket of this.sockets) socket.reset()
    this.newRun()
    this.scripts.clear()
    this.hungUntilMs = 0
    this.loadedAtMs = Math.max(this.loadedAtMs, world.nowMs + durationMs)
    this.startedAtMs = this.loadedAtMs - durationMs * world.dice.pick([0, 0, 0.5])
    if (data === 'a snapshot') this.host.copy(this.database + SNAPSHOT_OFFSET, this.database)
    else if (data === 'no data') this.flush()
  }

  /** The server refuses connections for the rest of the run. */
  stop(): void {
    this.world.log?.('', `FAULT ${this.name} stops`)
    for (const socket of this.sockets) socket.reset()
    this.newRun()
    this.startedAtMs = Number.POSITIVE_INFINITY
  }

  /** With a limited throughput, a command waits for all earlier ones. A script takes time for each of its keys. */
  receive(socket: SimulatedSocket, command: string[]): void {
    if (this.throughput === undefined) return this.execute(socket, command)
    const [name = '', , keyCount] = command
    const operationCount = name.toUpperCase().startsWith('EVAL') ? Number(keyCount) : 0
    this.world.at(this.throughput.enqueue(operationCount), () => this.execute(socket, command))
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
    const isLockReply = command.startsWith('EVAL') && args[1] !== '0' && args[2] !== VOTER_KEY && !(reply instanceof Error)
    socket.reply(encode(reply), isLockReply ? socket.onScriptReply : undefined)
  }

  private getReply(socket: SimulatedSocket, command: string, args: string[]): unknown {
    if (command === 'CLIENT') return 'OK'
    if (command === 'INFO') return this.getInfo()
    if (command === 'CONFIG') return ['appendfsync', this.settings.isDurable ? 'always' : 'everysec']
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
    if (command === 'EVAL') this.scripts.set(getDigest(script), script)
    const source = command === 'EVAL' ? script : this.scripts.get(script)
    if (source === undefined) return new Error('NOSCRIPT No matching script. Please use EVAL.')
    return this.runScript(socket, source, rest.splice(0, Number(keyCount)), rest)
  }

  private runScript({ link }: SimulatedSocket, source: string, keys: string[], args: string[]): unknown {
    const { world, sockets } = this
    const nowUs = Math.floor((world.nowMs + this.clockOffsetMs) * 1_000)
    const lastSave = Math.floor((this.startedAtMs + this.clockOffsetMs) / 1_000)
    const uptime = Math.floor((world.nowMs - this.startedAtMs) / 1_000)
    const state = [this.database, Math.floor(nowUs / 1e6), nowUs % 1e6, this.runId, lastSave, uptime].join(' ')
    const subscriptions = [...sockets].flatMap(({ channels }) => [...channels])
    const [reply, ...published] = this.host.run(source, keys, [state, ` ${subscriptions.join('  ')} `, ...args])
    world.log?.(this.name, `  ${link.process.name} ${describe(keys, args, reply)}`)
    for (const [channel, message] of published) {
      for (const socket of [...sockets].filter(({ channels }) => channels.has(channel))) {
        world.log?.(this.name, `    notifies ${socket.link.process.name}: ${message.replace(/ \w{40}$/, '')}`)
        if (!socket.link.losesNotification()) push(socket, ['message', channel, message])
      }
    }
    return reply
  }

  private getInfo(): string {
    const fields = { redis_mode: 'standalone', role: 'master', master_replid: this.runId, aof_enabled: Number(this.settings.isDurable) }
    return Object.entries(fields)
      .map(([name, value]) => `${name}:${value}\r\n`)
      .join('')
  }

  private newRun(): void {
    this.runId = `${this.database}a${++this.runCount}`
  }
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
  if (keys.length === 0) return 'asks whether this is a single server'
  if (keys[0] === VOTER_KEY) return `marks the voter record with ${args.join(', ')}: was ${reply}`
  const replies = typeof reply === 'string' ? reply.split('\n') : reply
  const operations = keys.map((key, i) => {
    const operation = `${args[i]}`.replace(/^\d+ /, '').replace(/ \[.*/s, '')
    return `${/{(.*)}/.exec(key)?.[1]}: ${operation} -> ${Array.isArray(replies) ? replies[i + 1] : replies}`
  })
  return operations.join('; ').replace(/\S*(\S{3}\.\d+ )/g, '$1')
}
