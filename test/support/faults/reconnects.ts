/** C8: checks of what happens when a connection is lost in place of a reply. They apply to every client library and topology. */

import { randomUUID } from 'node:crypto'
import { expect, onTestFinished } from 'vitest'
import { fence } from '../../../src/fence/index.js'
import { createLocksmith, type Locksmith } from '../../../src/index.js'
import type { ProxiedCommand, RedisProxy } from '../servers/proxy.js'
import { eventually, until } from '../util/until.js'

function open(client: unknown): Locksmith {
  // No renewal is due during a test.
  const locksmith = createLocksmith({ client: client as object, ttlMs: 600_000 })
  onTestFinished(async () => void (await locksmith.close()))
  return locksmith
}

/** Asserts that operations that are not idempotent reach the server once. `client` connects through `proxies`. */
export async function expectNoRepeats(client: unknown, proxies: readonly RedisProxy[]): Promise<void> {
  const locksmith = open(client)
  const name = randomUUID()
  const increment = () => fence(1, client).eval("return redis.call('INCR', KEYS[1])", [name], ['increment'])
  const operations = { F: () => locksmith.forceRelease(name), G: () => locksmith.forget(name), increment }
  for (const [argument, run] of Object.entries<() => Promise<unknown>>(operations)) {
    // Loads the script.
    await run()
    const isCall = ({ args }: ProxiedCommand) => args.includes(argument) && !args.some((arg) => /^ +$/.test(arg))
    let calls = 0
    const rules = proxies.map((proxy) => proxy.onCommand(isCall, () => (++calls === 1 ? 'cut after' : 'pass'), { times: 9 }))
    await expect(run(), argument).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' })
    // A library resends before it sends new commands.
    await eventually(() => Promise.all([locksmith.query({ name }), fence(1, client).raise(name)]))
    expect(calls, argument).toBe(1)
    for (const rule of rules) rule.off()
  }
  expect(await increment()).toEqual({ applied: true, reply: 3 })
}

/** Asserts that holders learn of their loss on reconnecting. `restart` drops the data and the connections of the server that has a name. */
export async function expectLossReported(client: unknown, restart: (name: string) => Promise<void>): Promise<void> {
  const locksmith = open(client)
  // On a Cluster, these names are on three nodes, only one of which has the locksmith's subscription.
  for (const name of ['a', 'b', 'c']) {
    const lock = await locksmith.acquire(name)
    await lock.extend()
    await restart(name)
    await until(() => lock.state === 'lost', { description: `the loss of ${name} is reported` })
  }
}
