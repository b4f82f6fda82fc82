/** A TCP connection to a simulated Redis server. It replaces `net.connect()`, so the package's client runs unchanged. */

import { EventEmitter } from 'node:events'
import { RespDecoder } from '../../../src/store/redis/clients/builtin/resp.js'
import { createNetworkError, type Link } from '../world/network.js'
import type { ConnectOptions } from '../world/process.js'
import type { Period } from '../world/world.js'
import type { RedisServer } from './server.js'

/** The share of replies that arrive in two parts, and the longest time between those. */
const SPLIT_SHARE = 0.05
const MAX_SPLIT_GAP_MS = 0.1

interface Segment {
  readonly arrivalMs: number
  /** Undefined for the end of the stream. */
  readonly data: Buffer | undefined
  readonly onRead?: (() => void) | undefined
}

/** One direction of the connection. A delayed segment holds back the later ones. */
class Stream {
  private readonly segments: Segment[] = []

  /** Returns the time of its arrival. */
  add(segment: Segment): number {
    const arrivalMs = Math.max(segment.arrivalMs, this.segments.at(-1)?.arrivalMs ?? 0)
    this.segments.push({ ...segment, arrivalMs })
    return arrivalMs
  }

  take(nowMs: number): Segment[] {
    const count = this.segments.findIndex(({ arrivalMs }) => arrivalMs > nowMs)
    return this.segments.splice(0, count === -1 ? this.segments.length : count)
  }
}

export class SimulatedSocket extends EventEmitter {
  protocol = 2
  readonly channels = new Set<string>()
  private readonly requests = new Stream()
  private readonly replies = new Stream()
  private readonly decoder = new RespDecoder((command) => this.server.receive(this, command as string[]))
  /** The run of the server that accepted the connection. */
  private runId: string | undefined
  private isDestroyed = false
  private isReset = false
  private silence: Period | undefined

  /** @param onScriptReply called when the process reads the result of a script */
  constructor(
    readonly link: Link,
    private readonly server: RedisServer,
    private readonly onread: ConnectOptions['onread'],
    readonly onScriptReply: () => void,
  ) {
    super()
    link.connections.add(this)
    if (this.transmits('a connection attempt')) link.world.at(this.getArrivalMs(link.process.nowMs, 'a connection attempt'), this.accept)
  }

  ref(): void {}

  unref(): void {}

  write(text: string | undefined): void {
    if (this.isReset || !this.link.process.isAlive || !this.transmits('a request')) return
    const data = text === undefined ? undefined : Buffer.from(text)
    this.link.world.at(this.requests.add({ data, arrivalMs: this.getArrivalMs(this.link.process.nowMs, 'a request') }), this.serve)
  }

  /** What was written can still be executed, as if a proxy had buffered it. */
  destroy(): void {
    if (this.isDestroyed) return
    if (this.runId !== undefined) this.write(undefined)
    this.isDestroyed = true
    this.link.connections.delete(this)
    if (this.silence !== undefined) this.silence.untilMs = this.link.process.nowMs
  }

  reset(code = 'ECONNRESET'): void {
    const { process, world, latencyMs } = this.link
    this.isReset = true
    this.server.sockets.delete(this)
    process.at(Math.max(world.nowMs, this.link.partitionedUntilMs) + latencyMs, () => {
      if (!this.isDestroyed) this.emit('error', createNetworkError(code))
    })
  }

  /** Sends data from the server. */
  reply(text: string, onRead?: () => void): void {
    if (this.isDestroyed || this.isReset || !this.transmits('a reply')) return
    const { process, world } = this.link
    const { dice } = world
    const send = (segment: Segment) => process.at(this.replies.add(segment), this.read).dueMs
    let [data, arrivalMs] = [Buffer.from(text), this.getArrivalMs(world.nowMs, 'a reply')]
    if (dice.chance(SPLIT_SHARE)) {
      const length = dice.intInRange([1, data.length - 1])
      arrivalMs = send({ data: data.subarray(0, length), arrivalMs }) + dice.between(0, MAX_SPLIT_GAP_MS)
      data = data.subarray(length)
    }
    send({ data, onRead, arrivalMs })
  }

  private readonly accept = (): void => {
    const { link, server } = this
    if (server.isDown) return this.reset('ECONNREFUSED')
    if (this.isDestroyed || this.isReset) return
    this.runId = server.runId
    server.sockets.add(this)
    link.process.at(this.getArrivalMs(link.world.nowMs, 'a connection attempt'), () => this.isDestroyed || this.emit('connect'))
  }

  private readonly serve = (): void => {
    const { server } = this
    const { world } = this.link
    if (this.runId !== server.runId) return
    if (server.hungUntilMs > world.nowMs) return void world.at(server.hungUntilMs + world.dice.next(), this.serve)
    for (const { data } of this.requests.take(world.nowMs)) {
      if (data === undefined) server.sockets.delete(this)
      else this.decoder.write(data)
    }
  }

  /** Everything that has arrived is one chunk. With `onread`, each chunk overwrites the previous one in the client's buffer. */
  private readonly read = (): void => {
    const segments = this.replies.take(this.link.process.nowMs)
    if (this.isDestroyed || segments.length === 0) return
    for (const { onRead } of segments) onRead?.()
    const { onread } = this
    const chunk = Buffer.concat(segments.map(({ data }) => data as Buffer))
    if (onread === undefined) return void this.emit('data', chunk)
    for (let offset = 0; offset < chunk.length && !this.isDestroyed; offset += onread.buffer.length)
      onread.callback(chunk.copy(onread.buffer, 0, offset))
  }

  private getArrivalMs(sentMs: number, label: string): number {
    return this.link.getArrivalMs(sentMs, `${label} (${this.server.name})`) + this.server.getExtraLatencyMs(sentMs)
  }

  private transmits(label: string): boolean {
    if (this.silence === undefined && !this.isDestroyed) this.silence = this.link.transmit(`${label} (${this.server.name})`, this)
    return this.silence === undefined
  }
}
