// Needs Next.js.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, expect, inject, onTestFinished, test, vi } from 'vitest'
import { freePort } from '../../scripts/servers/redis-server.mjs'
import { getGuideExample } from '../support/guides.js'
import { read } from '../tidy/project-files.js'
import { createProject } from './project.js'
import { Remote } from './remote.js'
import { requirePostgres, requireRedis } from './required-servers.js'
import { npm, userEnv } from './run.js'

const ROUTE = `
import pg from 'pg'
import postgres from 'postgres'
import { handOff } from '../handoff.mjs'

export const dynamic = 'force-dynamic'

export async function GET() {
  const url = process.env.DATABASE_URL
  const client = new pg.Pool({ connectionString: url })
  return Response.json({
    redis: await handOff({ url: process.env.REDIS_URL }),
    pool: await handOff({ client, postgres: { listenUrl: url } }),
    sql: await handOff({ client: postgres(url), postgres: { driver: postgres } }),
    url: await handOff({ url }),
  })
}`

/** The files that docs/nextjs.md shows. Each starts with a comment that contains its path. */
const [POSTGRES_MODULE, HANDLER] = Array.from(
  read('docs/nextjs.md').matchAll(/^```js\n\/\/ (\S+)\n([\s\S]*?)^```/gm),
  ([, path = '', code = '']) => ({ path, code }),
)
const REDIS_MODULE = { path: 'lib/locksmith.js', code: getGuideExample('http-servers', 'Hot reload') }

/** Writes the documented application to `app/<store>/`, so that one build tests both stores. */
function writeDocumentedApp(project: string, store: string, locksmithModule: typeof HANDLER): void {
  const invoices = { path: 'lib/invoices.js', code: 'export const payInvoice = () => {}' }
  for (const { path, code } of [locksmithModule!, HANDLER!, invoices]) {
    const file = join(project, 'app', store, path)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, code.replaceAll('globalThis.locksmith', `globalThis.${store}Locksmith`))
  }
}

const redis = requireRedis()
const postgres = requirePostgres()
const dir = realpathSync(mkdtempSync(join(tmpdir(), 'halocksmith-next-')))
afterAll(() => rmSync(dir, { recursive: true, force: true }))

test('a standalone Next.js build has no warnings, and acquires Redis and PostgreSQL locks', async () => {
  const [project, deployed] = [join(dir, 'project'), join(dir, 'deployed')]
  cpSync(new URL('next', import.meta.url), project, { recursive: true })
  await npm(project, 'ci', '--ignore-scripts')
  for (const path of ['node_modules/halocksmith', 'handoff.mjs'])
    cpSync(join(inject('app'), path), join(project, path), { recursive: true })
  mkdirSync(join(project, 'app'))
  writeFileSync(join(project, 'app/route.js'), ROUTE)
  writeDocumentedApp(project, 'redis', REDIS_MODULE)
  writeDocumentedApp(project, 'postgres', POSTGRES_MODULE)
  writeFileSync(join(project, 'next.config.js'), "module.exports = { output: 'standalone' }")
  process.env.NEXT_TELEMETRY_DISABLED = '1'
  // The build evaluates the route modules.
  const urls = { DATABASE_URL: postgres.url, REDIS_URL: redis.url }
  // Warnings go to stderr, which `run` does not return.
  const build = spawn(process.execPath, ['node_modules/next/dist/bin/next', 'build'], { cwd: project, env: { ...userEnv(), ...urls } })
  let output = ''
  for (const stream of [build.stdout, build.stderr]) stream.on('data', (chunk) => (output += chunk))
  expect((await once(build, 'close'))[0], output).toBe(0)
  expect(output).not.toMatch(/warning|not found/i)

  cpSync(join(project, '.next/standalone'), deployed, { recursive: true, verbatimSymlinks: true })
  rmSync(project, { recursive: true })
  const port = await freePort()
  const env = { ...userEnv(), HOSTNAME: '127.0.0.1', PORT: `${port}`, ...urls }
  const server = spawn(process.execPath, ['server.js'], { cwd: deployed, env, stdio: 'ignore' })
  onTestFinished(() => void server.kill('SIGKILL'))
  const response = await vi.waitFor(() => fetch(`http://127.0.0.1:${port}/`), { timeout: 60_000 })
  expect(await response.json()).toEqual({
    redis: 'done',
    pool: 'done',
    sql: 'done',
    url: expect.stringMatching(/^done$|^LOCK_UNAVAILABLE: .*bundle.*as client instead of url/),
  })

  for (const [store, url] of Object.entries({ redis: redis.url, postgres: postgres.url })) {
    const pay = async () => (await fetch(`http://127.0.0.1:${port}/${store}/app/invoices/42`, { method: 'POST' })).status
    const holder = new Remote(await createProject(inject('app'), ['pg']), [process.execPath], { url })
    onTestFinished(() => holder.kill())
    await holder.call('acquire', 'invoice:42')
    expect(await pay(), store).toBe(409)
    await holder.call('release', 'invoice:42')
    expect(await pay(), store).toBe(204)
  }
})
