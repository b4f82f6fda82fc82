/** Runs the same random events against a build of halocksmith/lockfile and against proper-lockfile, and finds where ours does worse. */

import { mkdirSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Dice } from '../../simulation/world/dice.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { Actor } from './actor.js'
import { DIRECTORIES, disturb } from './disturb.js'
import { type Action, type Fault, Participant, type World } from './participant.js'

export const CURRENT = fileURLToPath(new URL('../../../dist/lockfile/index.js', import.meta.url))
const require = createRequire(import.meta.url)
const PEER = require.resolve('proper-lockfile')
const EVENTS_PER_SEED = 30
const ERROR_CODES = ['EIO', 'EACCES', 'EPERM', 'EBUSY', 'EMFILE', 'ENOSPC', 'ESTALE', 'ENOSYS']
/** Somewhat more calls than each operation usually makes. */
const MAX_CALLS: Record<Action, number> = { acquire: 44, release: 8, check: 12, renew: 7 }

class Violation extends Error {}

/** Returns a report with the seed and the trace for each seed that has a violation. */
export async function compare(firstSeed: number, seedCount: number, module = CURRENT): Promise<string[]> {
  const dir = createTempDir('differential')
  const roots = [join(dir, 'ours'), join(dir, 'peer')] as const
  const actors = ['P', 'Q', 'R'].map((name) => [name, new Actor(module, roots[0] + name), new Actor(PEER, roots[1] + name)] as const)
  const reports: string[] = []
  try {
    for (let seed = firstSeed; seed < firstSeed + seedCount; seed++) {
      for (const root of roots) for (const name of DIRECTORIES) mkdirSync(join(root, name), { recursive: true })
      const world: World = { roots, trace: [], creators: [], nowMs: Math.floor(Date.now() / 1_000) * 1_000 }
      const participants = actors.map((args) => new Participant(...args, world))
      await new Run(new Dice(seed), world, participants).play().catch((error) => {
        reports.push([`seed ${seed}: ${error instanceof Violation ? error.message : error.stack}`, ...world.trace].join('\n'))
        if (!(error instanceof Violation)) throw new Error(reports.at(-1))
      })
      for (const participant of participants) await participant.finish()
      for (const root of roots) rmSync(root, { recursive: true })
    }
  } finally {
    await Promise.all(actors.flatMap(([, ours, peer]) => [ours.kill(), peer.kill()]))
  }
  return reports
}

class Run {
  private hasFailed = false
  /** A new thread costs as much as all other events of a seed. */
  private killsLeft: number
  /** These differ between seeds, because frequent faults of one kind hide those of another. */
  private readonly pauseChance: number
  private readonly disturbChance: number

  constructor(
    private readonly dice: Dice,
    private readonly world: World,
    private readonly participants: readonly Participant[],
  ) {
    this.killsLeft = dice.pick([0, 0, 0, 1, 1, 2])
    this.pauseChance = dice.pick([0, 0.2, 0.6])
    this.disturbChance = dice.pick([0.05, 0.2, 0.35])
  }

  async play(): Promise<void> {
    const { dice, world } = this
    for (let index = 0; index < EVENTS_PER_SEED; index++) {
      if (dice.chance(this.disturbChance)) world.trace.push(disturb(dice, world.roots, world.nowMs))
      else if (dice.chance(0.15)) await this.wait(dice.pick([1, 2, 3, 5]))
      else await this.act(dice.pick(this.participants))
    }
  }

  private async act(participant: Participant): Promise<void> {
    const { dice } = this
    const { ours, name, isPaused, mayHold } = participant
    if (mayHold && this.killsLeft > 0 && dice.chance(0.4)) {
      this.killsLeft -= 1
      await participant.kill()
    } else if (ours.isInOperation) {
      await participant.resume(this.drawFault(participant.action))
      await this.judge(participant, true)
    } else if (isPaused || (mayHold && dice.chance(0.3))) {
      participant.isPaused = !isPaused
      this.world.trace.push(`${name} ${isPaused ? 'continues' : 'is paused'}`)
      await this.renewIfDue(participant)
    } else if (mayHold) await this.start(participant, 'release')
    else {
      participant.dir = DIRECTORIES[dice.chance(0.8) ? 0 : 1]
      await this.start(participant, dice.chance(0.85) ? 'acquire' : 'check')
    }
  }

  private async wait(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      this.world.nowMs += 1_000
      this.world.trace.push('1 s passes')
      for (const participant of this.participants) await this.renewIfDue(participant)
    }
  }

  private async renewIfDue(participant: Participant): Promise<void> {
    const { ours, peer, isPaused } = participant
    const { nowMs } = this.world
    if (isPaused) return
    if (ours.last.dueMs <= nowMs) await this.start(participant, 'renew')
    else if (peer.last.dueMs <= nowMs) await peer.send({ action: 'renew', nowMs })
  }

  private async start(participant: Participant, action: Action): Promise<void> {
    await participant.start(action, this.drawFault(action))
    await this.judge(participant, false)
  }

  private drawFault(action: Action): Fault {
    const { dice } = this
    const index = dice.intInRange([0, MAX_CALLS[action] / (action === 'acquire' ? dice.pick([1, 4]) : 1)])
    if (dice.chance(this.pauseChance)) return { pauseAt: [{ index }] }
    return !this.hasFailed && dice.chance(0.25) ? { failAt: { index, code: dice.pick(ERROR_CODES) } } : {}
  }

  /** @param wasPaused the result may then describe an earlier state */
  private async judge(participant: Participant, wasPaused: boolean): Promise<void> {
    const { ours, action, dir } = participant
    const { outcome, calls } = ours.last
    this.hasFailed ||= calls.some((call) => call.isInjected)
    const rivals = this.participants.filter((other) => other.dir === dir)
    if (outcome === 'granted') return judgeHolders(rivals)
    if (wasPaused || action === 'release' || action === 'renew' || outcome === 'paused') return
    if (outcome === 'free') {
      const isHeld = rivals.some((other) => other.ours.last.isHolder && other === participant.getCreator())
      if (isHeld && !(await participant.isFreeForPeer())) throw new Violation('a held lock is free, but not for proper-lockfile')
    } else if (!rivals.some((other) => other.mayHold) && !participant.hasSharedFailure && (await participant.isFreeForPeer())) {
      throw new Violation(`${outcome} without a holder, where proper-lockfile grants the lock`)
    }
  }
}

async function judgeHolders(rivals: readonly Participant[]): Promise<void> {
  // A thread that is paused within the renewal that reports its loss runs nothing else before that.
  for (const rival of rivals) if (rival.ours.isInOperation && rival.action === 'renew' && !rival.peer.last.isHolder) await rival.resume({})
  const count = (library: 'ours' | 'peer'): number => rivals.filter((rival) => rival[library].last.isHolder).length
  if (count('ours') > Math.max(1, count('peer')))
    throw new Violation(`${count('ours')} holders, where proper-lockfile has ${count('peer')}`)
}
