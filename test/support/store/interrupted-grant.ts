/** Tests that the store's own requests leave nothing locked on the server, on every store that has `guard()`. */

import { expect, test } from 'vitest'
import type { HeldLock } from '../../../src/index.js'
import { useLocksmiths } from '../locksmiths.js'
import { TcpProxy } from '../servers/tcp-proxy.js'

interface Target {
  readonly url: string
  readonly server: { readonly port: number; url(options: { port: number }): string }
}

/** @param commitGuarded commits a transaction that calls `guard()` */
export function testInterruptedGrant(target: Target, commitGuarded: (lock: HeldLock) => Promise<unknown>): void {
  const create = useLocksmiths(target)

  // Unlike after a kill, the server does not even see the connection close.
  test('a process that vanishes at any step of acquiring a guarded lock blocks it only for its lease', async () => {
    const survivor = create()
    const proxies = new Map<string, TcpProxy>()
    for (let step = 1, isGranted = false; !isGranted; step++) {
      const name = `interrupted at reply ${step}`
      const proxy = await TcpProxy.start(target.server.port)
      proxies.set(name, proxy)
      const vanishing = create({ url: target.server.url({ port: proxy.port }), onWarning: () => {} })
      await vanishing.using('connect', () => {})
      await survivor.using(name, commitGuarded)
      isGranted = (await Promise.race([proxy.blackHoleAtReply(step), vanishing.acquire(name, { ttlMs: 1_000 })])) !== undefined
      proxy.blackHole()
    }
    expect(proxies.size).toBeGreaterThan(1)
    await Promise.all([...proxies.keys()].map((name) => survivor.using(name, { waitMs: 20_000 }, commitGuarded)))
    for (const proxy of proxies.values()) proxy.heal()
  })
}
