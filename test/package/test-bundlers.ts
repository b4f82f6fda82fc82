import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, inject, test } from 'vitest'
import { unpackRelease, V3_5_3 } from '../support/released.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { runNode } from './run.js'

// Bundles applications with each documented bundler and runs them without node_modules.

const redis = requireRedis()
const postgres = requirePostgres()
const out = mkdtempSync(join(tmpdir(), 'halocksmith-bundles-'))
afterAll(() => rmSync(out, { recursive: true, force: true }))
beforeAll(() => {
  process.env.REDIS_URL = redis.url
})

/** Declares the tests for each bundler and output format. */
export function testBundlers(rows: [tool: string, format: 'cjs' | 'esm'][]): void {
  describe.each(rows)('bundled by %s as %s', (tool, format) => {
    const dir = mkdtempSync(join(out, `${tool}-`))
    const bundle = async (app: string, program: string, name: string) => {
      const file = join(dir, `${name}.${format === 'esm' ? 'mjs' : 'cjs'}`)
      const warnings = await runNode(app, join(inject('appWithTools'), '../bundle.mjs'), tool, format, program, file)
      return { file, warnings }
    }

    test('bundles without warnings when no driver is installed, and acquires a Redis lock', async () => {
      const { file, warnings } = await bundle(inject('app'), format === 'esm' ? 'module.mjs' : 'commonjs.cjs', 'redis')
      expect(warnings).toBe('')
      expect(await runNode(dir, file)).toBe('done\n')
    })

    test('works with PostgreSQL clients, also while their pools are full, and says what else to pass', async () => {
      const { file } = await bundle(inject('appWithTools'), 'postgres-clients.mjs', 'postgres')
      expect(JSON.parse(await runNode(dir, file, postgres.url))).toEqual({
        pool: 'done',
        poolWithListenUrl: 'done',
        sql: 'done',
        sql3: 'done',
        sqlWithListenUrl: 'done',
        sqlWithBadListenUrl: expect.stringMatching(/^LOCK_OPTION: postgres\.listenUrl must be a URL that postgres\.js accepts.*redacted/),
        sqlWithoutDriver: expect.stringMatching(/^LOCK_OPTION: postgres\.driver is required.*postgres: \{ driver: postgres \}/),
        batches: ['kept', 'kept', 'kept'],
        url: expect.stringMatching(/^LOCK_UNAVAILABLE: .*bundle.*as client instead of url/),
      })
    })

    // The documented command for bundling the renewal worker uses esbuild.
    if (tool !== 'esbuild') return
    test('refuses renewInThread without the renewal worker', async () => {
      const { file } = await bundle(inject('app'), 'stale-worker.mjs', 'missing')
      expect(await runNode(dir, file)).toMatch(/^LOCK_OPTION .*needs its script.*halocksmith-thread\.js/)
    })

    test('keeps the lock while the event loop is blocked if the renewal worker is bundled too', async () => {
      await bundle(inject('app'), 'node_modules/halocksmith/dist/lease/halocksmith-thread.js', 'halocksmith-thread')
      const { file } = await bundle(inject('app'), 'busy.mjs', 'busy')
      expect(await runNode(dir, file)).toBe('held\n')
    })

    test('refuses locks if the renewal worker was bundled from 3.5.3', async () => {
      await bundle(inject('app'), join(unpackRelease(V3_5_3), '../lease/halocksmith-thread.js'), 'halocksmith-thread')
      const { file } = await bundle(inject('app'), 'stale-worker.mjs', 'stale')
      expect(await runNode(dir, file)).toMatch(/^LOCK_OPTION .*its script has version 3\.5\.3.*Rebuild the bundle/)
    })
  })
}
