import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { inject, test } from 'vitest'
import { getGuideExample } from '../support/guides.js'
import { getRuntimeCommand } from './command.js'
import { createProject } from './project.js'
import { run, runNode } from './run.js'

// Mounts the dashboard in frameworks that the project does not depend on, with the code of docs/dashboard.md if it shows them.

const [CREATE, ...MOUNTS] = getGuideExample('dashboard', 'Mounting in a framework', {
  '(locksmith)': '(locksmith, { allowRelease: true })',
}).split('\n\n')

/** Returns the paragraph of the example whose comment starts with the framework's name. */
function getMount(framework: string): string {
  const code = MOUNTS.find((paragraph) => paragraph.startsWith(`// ${framework}`))
  if (code === undefined) throw new Error(`docs/dashboard.md has no example for ${framework}`)
  return code
}

/** Loads the page, queries the locks and releases one through the framework, which must not log any error. */
const COMMON = `
import assert from 'node:assert/strict'
import { createLocksmith } from 'halocksmith'
import { createDashboard } from 'halocksmith/dashboard'
import { MemoryStore } from 'halocksmith/memory'

const locksmith = createLocksmith({ store: new MemoryStore() })
await locksmith.acquire('a')
${CREATE}

console.error = (error) => {
  throw error
}

async function check(port) {
  const url = 'http://127.0.0.1:' + port + '/locks/'
  const page = await fetch(url)
  assert.match(await page.text(), /<title>Locks/)
  assert.match(page.headers.get('content-security-policy'), /^default-src 'none'/)
  assert.equal((await fetch(url + 'main.mjs')).status, 200)
  for (const path of ['', 'locks.json', '']) assert.equal((await fetch(url + path, { method: 'HEAD' })).status, 200)
  const { holdersTag } = await (await fetch(url + 'locks.json?name=a')).json()
  const headers = { 'x-halocksmith': 'release' }
  const reply = await fetch(url + 'release.json?name=a&holders=' + holdersTag, { method: 'POST', headers })
  assert.deepEqual(await reply.json(), { released: 1 })
  console.log('done')
  process.exit()
}
`

const EXPRESS = `import express from 'express'
  const app = express()
  app.use(express.json())
  ${getMount('Express')}
  const server = app.listen(0, '127.0.0.1', () => check(server.address().port))`

const HONO = `import { Hono } from 'hono'
  import { serve } from '@hono/node-server'
  import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response'
  const app = new Hono()
  ${getMount('Hono')}
  serve({ fetch: app.fetch, port: 0, hostname: '127.0.0.1' }, ({ port }) => check(port))`

const PROGRAMS: Record<string, { readonly packages: readonly string[]; readonly code: string }> = {
  'Express 4': { packages: ['express-4 as express'], code: EXPRESS },
  'Express 5': { packages: ['express-5 as express'], code: EXPRESS },
  'Fastify 5': {
    packages: ['fastify'],
    code: `import { fastify as create } from 'fastify'
      const fastify = create()
      ${getMount('Fastify')}
      await fastify.listen({ port: 0, host: '127.0.0.1' })
      await check(fastify.server.address().port)`,
  },
  'Hono 4': { packages: ['hono', 'hono-server-2 as @hono/node-server'], code: HONO },
  'Hono 4 with its older server': { packages: ['hono', 'hono-server-1 as @hono/node-server'], code: HONO },
  'Koa 3': {
    packages: ['koa'],
    code: `import Koa from 'koa'
      const app = new Koa()
      app.use((ctx, next) => {
        if (!/^\\/locks(\\/|$)/.test(ctx.path)) return next()
        ctx.respond = false
        dashboard(ctx.req, ctx.res)
      })
      const server = app.listen(0, '127.0.0.1', () => check(server.address().port))`,
  },
}

test.concurrent.for(Object.keys(PROGRAMS))('the dashboard works with %s', async (framework, { expect }) => {
  const { packages, code } = PROGRAMS[framework] as (typeof PROGRAMS)[string]
  const project = await createProject(inject('app'), packages)
  await writeFile(join(project, 'dashboard.mjs'), COMMON + code)
  expect(await runNode(project, 'dashboard.mjs')).toBe('done\n')
})

const OWN_LISTENER = `
import { createServer, get } from 'node:http'
import { createLocksmith } from 'halocksmith'
import { createDashboard } from 'halocksmith/dashboard'
import { MemoryStore } from 'halocksmith/memory'

const server = createServer(createDashboard(createLocksmith({ store: new MemoryStore() })))
await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
const url = 'http://127.0.0.1:' + server.address().port + '/locks.json'
const getStatus = (host) => new Promise((resolve) => get(url, { headers: { host } }, ({ statusCode }) => resolve(statusCode)))
console.log([await getStatus('localhost'), await getStatus('other.example')].join())
process.exit()
`

test.concurrent.for(['Bun', 'Deno'] as const)("a server's own listener rejects a foreign host on %s", async (runtime, { expect }) => {
  const project = await createProject(inject('app'), [])
  await writeFile(join(project, 'dashboard.mjs'), OWN_LISTENER)
  expect(await run(project, ...getRuntimeCommand(runtime, false), 'dashboard.mjs')).toBe('200,421\n')
})
