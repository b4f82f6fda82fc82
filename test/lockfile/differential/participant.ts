/**
 * One user of a lock, who does everything with both libraries, each in its own root directory.
 *
 * The libraries make different calls, so ours goes first. proper-lockfile then pauses or fails at the same call on the lock directory, which
 * is the only path that both have.
 */

import { chmodSync, existsSync, statSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import type { Actor, Call, Command, Point, Reply } from './actor.js'

export type Action = 'acquire' | 'release' | 'check' | 'renew'
export type Fault = Pick<Command, 'pauseAt' | 'failAt'>

/** What the participants of one seed share. */
export interface World {
  /** Ours, and that of proper-lockfile. */
  readonly roots: readonly [string, string]
  readonly trace: string[]
  /** Who created each lock directory of proper-lockfile. Its mode contains the index, which thus follows a copy or a rename. */
  readonly creators: (Participant | 'killed')[]
  nowMs: number
}

const PEER_METHODS = ['mkdir', 'stat', 'utimes', 'rmdir']

const count = (calls: readonly Call[], method: string): number => calls.filter((call) => call.method === method).length
const hasDone = (calls: readonly Call[], method: string): boolean => calls.some((call) => call.method === method && call.code === undefined)

export class Participant {
  dir = ''
  action: Action = 'check'
  isPaused = false
  /** The calls of the current operation on the lock directory. */
  private ourCalls: Call[] = []
  private peerCalls: Call[] = []

  constructor(
    readonly name: string,
    readonly ours: Actor,
    readonly peer: Actor,
    private readonly world: World,
  ) {}

  /** A pause within an acquisition or a release counts as a pause of the holder. */
  get mayHold(): boolean {
    return this.ours.last.isHolder || (this.ours.isInOperation && this.action !== 'check')
  }

  /** Whether the operation has met a failing call that proper-lockfile makes too. */
  get hasSharedFailure(): boolean {
    return this.peerCalls.some((call) => call.isInjected)
  }

  async start(action: Action, fault: Fault): Promise<void> {
    this.action = action
    this.ourCalls = []
    this.peerCalls = []
    await this.sendOurs(action, fault)
    await this.follow(action)
  }

  async resume(fault: Fault): Promise<void> {
    await this.sendOurs('resume', fault)
    await this.follow(this.peer.isInOperation ? 'resume' : undefined)
  }

  async kill(): Promise<void> {
    const { creators, trace } = this.world
    trace.push(`${this.name} is killed`)
    this.isPaused = false
    for (const [index, creator] of creators.entries()) if (creator === this) creators[index] = 'killed'
    await Promise.all([this.ours.kill(), this.sendPeer('abandon')])
  }

  /** Leaves both threads ready for the next seed. */
  async finish(): Promise<void> {
    const { nowMs } = this.world
    if (this.ours.isInOperation) await this.ours.send({ action: 'resume', nowMs })
    if (this.ours.last.isHolder) await this.ours.send({ action: 'release', nowMs })
    await this.sendPeer('abandon')
  }

  async isFreeForPeer(): Promise<boolean> {
    return (await this.sendPeer('check')).outcome === 'free'
  }

  getCreator(): World['creators'][number] | undefined {
    const stats = statSync(`${this.getFile(1)}.lock`, { throwIfNoEntry: false })
    return stats && this.world.creators[stats.mode & 0o077]
  }

  private setCreator(): void {
    const path = `${this.getFile(1)}.lock`
    if (existsSync(path)) chmodSync(path, 0o700 + this.world.creators.push(this) - 1)
  }

  private async follow(action: Command['action'] | undefined): Promise<void> {
    const { ours, peer } = this
    const isAcquiring = this.action === 'acquire'
    // If only we refuse the lock or report its loss, proper-lockfile stops there too. Later events would otherwise not be comparable.
    const hasGivenUp = this.action === 'release' ? ours.last.outcome === 'lost' : !ours.last.isHolder
    if (this.action === 'check' || (isAcquiring && !this.mayHold && this.ourCalls.length === 0 && !peer.isInOperation)) return
    const getFault = (): Fault => ({ pauseAt: ours.isInOperation || hasGivenUp ? this.getProgress() : [], failAt: this.getFailure() })
    if (action !== undefined) await this.sendPeer(action, getFault())
    // We replace a killed holder at once. proper-lockfile does the same once its lock is stale.
    if (isAcquiring && peer.last.outcome === 'ELOCKED' && hasDone(this.ourCalls, 'rmdir') && this.getCreator() === 'killed') {
      utimesSync(`${this.getFile(1)}.lock`, 0, 0)
      this.peerCalls = []
      await this.sendPeer('acquire', getFault())
    }
    // An operation that we resume later sees a later state. So does the next attempt of proper-lockfile.
    if (isAcquiring && action === undefined && peer.last.outcome === 'ELOCKED' && hasDone(this.ourCalls, 'mkdir')) {
      this.peerCalls = []
      await this.sendPeer('acquire', getFault())
    }
    if (!this.mayHold && !ours.isInOperation && (peer.isInOperation || peer.last.isHolder)) await this.sendPeer('abandon')
  }

  /** The first call of each method that we have not made yet. */
  private getProgress(): Point[] {
    return PEER_METHODS.map((method) => ({ method, index: Math.max(0, count(this.ourCalls, method) - count(this.peerCalls, method)) }))
  }

  /** proper-lockfile is spared a failure from which we have recovered by repeating the call. */
  private getFailure(): Fault['failAt'] {
    const position = this.ourCalls.findIndex((call) => call.isInjected)
    const { method, code } = this.ourCalls[position] ?? {}
    if (method === undefined || code === undefined || count(this.ourCalls.slice(position + 1), method) > 0) return undefined
    return { method, code, index: count(this.ourCalls.slice(0, position), method) - count(this.peerCalls, method) }
  }

  private async sendOurs(action: Command['action'], fault: Fault): Promise<void> {
    const file = this.getFile(0)
    const reply = await this.ours.send({ action, file, nowMs: this.world.nowMs, ...fault })
    this.ourCalls.push(...reply.calls.filter(({ path }) => path === `${file}.lock`))
    this.isPaused = this.ours.isInOperation
    this.record(`${this.name}: ${action} ${this.dir}`, reply)
  }

  private async sendPeer(action: Command['action'], fault?: Fault): Promise<Reply> {
    const reply = await this.peer.send({ action, file: this.getFile(1), nowMs: this.world.nowMs, ...fault })
    if (action === 'abandon') return reply
    this.peerCalls.push(...reply.calls)
    if (hasDone(reply.calls, 'mkdir')) this.setCreator()
    if (reply.calls.length > 0) this.record(`   proper-lockfile: ${action}`, reply)
    return reply
  }

  private getFile(root: 0 | 1): string {
    return join(this.world.roots[root], this.dir, 'data')
  }

  private record(title: string, { outcome, isHolder, calls }: Reply): void {
    const describe = ({ method, path, code, isInjected }: Call) =>
      `${method} ${path.split('/').at(-1)}${isInjected ? ' INJECTED' : ''}${code === undefined ? '' : ` ${code}`}`
    const notable = calls.filter(({ method, isInjected }, i) => isInjected || i === calls.length - 1 || /^(mk|rm|ren|u)/.test(method))
    this.world.trace.push(`${title} -> ${outcome}${isHolder ? ', holds' : ''} [${notable.map(describe).join(', ')}]`)
  }
}
