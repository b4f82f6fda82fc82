/** Concurrent asynchronous calls in one thread, with the same seeded sizes and timing for halocksmith and for proper-lockfile. */

import fs from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { expect, test } from 'vitest'
import * as ours from '../../../src/lockfile/index.js'
import { Dice } from '../../simulation/world/dice.js'
import { createTempDir } from '../../support/file/temp-dir.js'

type Library = typeof ours
const peer: Library = createRequire(import.meta.url)('proper-lockfile')
const SEEDS = [1, 2, 3]

/** Returns a new file, and options that count the calls of the file system. */
function prepare() {
  const counter = { callCount: 0 }
  const count =
    (method: (...args: unknown[]) => unknown) =>
    (...args: unknown[]) => {
      counter.callCount += 1
      return method(...args)
    }
  const methods = Object.entries<any>(fs).flatMap(([name, method]) => (typeof method === 'function' ? [[name, count(method)]] : []))
  const options = { realpath: false, fs: Object.fromEntries(methods), onCompromised() {} }
  return { file: join(createTempDir(), 'data'), options, counter }
}

const STATES: Record<string, (library: Library, file: string) => unknown> = {
  free: () => {},
  'held by this thread': (library, file) => library.lockSync(file, { realpath: false }),
  'held by another program': (_, file) => fs.mkdirSync(`${file}.lock`),
  stale(_, file) {
    fs.mkdirSync(`${file}.lock`)
    fs.utimesSync(`${file}.lock`, 1e9, 1e9)
  },
}

test.each(Object.entries(STATES))('a burst on a lock that is %s gets the same results, with fewer calls', async (state, setUp) => {
  for (const seed of SEEDS) {
    const burst = async (library: Library) => {
      const [dice, { file, options, counter }] = [new Dice(seed), prepare()]
      const end = setUp(library, file) as (() => void) | undefined
      const calls: Promise<ours.Release | string>[] = []
      for (let count = dice.intInRange([100, 200]); count > 0; count--) {
        calls.push(library.lock(file, options).catch(({ code }) => code))
        if (dice.chance(0.03)) await nextTurn()
      }
      const results = await Promise.all(calls)
      const releases = results.filter((result) => typeof result === 'function')
      await Promise.allSettled(releases.map((release) => release()))
      end?.()
      return { holderCount: releases.length, codes: new Set(results.filter((result) => typeof result === 'string')), ...counter }
    }
    const [own, other] = [await burst(ours), await burst(peer)]
    expect([own.holderCount, own.codes]).toEqual([state.startsWith('held') ? 0 : 1, new Set(['ELOCKED'])])
    // Several calls of proper-lockfile can take over a stale lock.
    if (state !== 'stale') expect([own.holderCount, own.codes]).toEqual([other.holderCount, other.codes])
    expect(own.callCount).toBeLessThan(other.callCount)
  }
})

test.each(SEEDS)('a crowd of waiters is served one at a time, with seed %i', async (seed) => {
  const serve = async (library: Library) => {
    const [dice, { file, options }] = [new Dice(seed), prepare()]
    const events: string[] = []
    const work = async () => {
      const release = await library.lock(file, { ...options, retries: { forever: true, minTimeout: 1, maxTimeout: 20, randomize: true } })
      events.push('start')
      await nextTurn()
      events.push('end')
      await release()
    }
    await Promise.all(Array.from({ length: dice.intInRange([30, 60]) }, work))
    return [events, fs.readdirSync(dirname(file))]
  }
  expect(await serve(ours)).toEqual(await serve(peer))
})
