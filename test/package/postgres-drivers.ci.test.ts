/** What the PostgreSQL store does with the clients of real libraries, apart from locking, which the rows of setups.ts test. */

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, inject, test } from 'vitest'
import { createProject } from './project.js'
import { requirePostgres } from './required-servers.js'
import { run } from './run.js'

const postgres = requirePostgres()

async function runProgram(packages: readonly string[], code: string): Promise<string> {
  const project = await createProject(inject('app'), packages)
  const header = `import { createLocksmith } from 'halocksmith'\nconst url = ${JSON.stringify(postgres.url)}\n`
  await writeFile(join(project, 'main.mjs'), header + code)
  return (await run(project, process.execPath, 'main.mjs')).trim()
}

const postgresJs = (options: string) => `import { connect } from 'node:net'
  import postgres from 'postgres'
  const client = postgres(url, { max: 1, ${options} })
  const reserve = () => client.reserve()`
const SOCKET = 'socket: ({ host: [host], port: [port] }) => connect(port, host)'

test.concurrent.for([
  [
    'a pg Pool',
    'pg',
    "import pg from 'pg'\nconst client = new pg.Pool({ connectionString: url, max: 1 })\nconst reserve = () => client.connect()",
  ],
  ['postgres.js 3', 'postgres-3 as postgres', postgresJs('')],
  ['postgres.js 3 with a custom socket', 'postgres-3 as postgres', postgresJs(SOCKET)],
  ['postgres.js 4', 'postgres', postgresJs('')],
  ['postgres.js 4 with a custom socket', 'postgres', postgresJs(SOCKET)],
] as const)('locks while %s is exhausted, and lets the process exit without close()', async ([name, pinned, setup], { expect }) => {
  const code = `${setup}
    const reserved = await reserve()
    console.log(await createLocksmith({ client }).using(${JSON.stringify(name)}, () => 'ran'))
    reserved.release()
    await client.end()`
  expect(await runProgram([pinned], code)).toBe('ran')
})

test.concurrent.for([
  ["'require'", 'the server does not use TLS'],
  ["{ pfx: 'client.pfx' }", "the client's settings are unusable"],
  ["'prefer'", 'ran'],
] as const)('postgres.js 3 with ssl: %s, on a server without TLS: %s', async ([ssl, expected], { expect }) => {
  const code = `${postgresJs(`ssl: ${ssl}`)}
    console.log(await createLocksmith({ client }).using('ssl', () => 'ran').catch((error) => error.message))`
  expect(await runProgram(['postgres-3 as postgres'], code)).toMatch(new RegExp(`(^|: )${expected}`))
})

test('retries after a network error with a Pool of @neondatabase/serverless', async () => {
  const code = `import { once } from 'node:events'
    import { connect } from 'node:net'
    import { neonConfig, Pool } from '@neondatabase/serverless'
    import { createWebSocketStream, WebSocket, WebSocketServer } from 'ws'
    let attemptCount = 0
    const verifyClient = ({ req }, accept) => (++attemptCount <= 2 ? req.socket.destroy() : accept(true))
    const proxy = new WebSocketServer({ host: '127.0.0.1', port: 0, verifyClient }).on('connection', (socket) => {
      const stream = createWebSocketStream(socket)
      stream.pipe(connect(new URL(url).port, '127.0.0.1')).pipe(stream)
    })
    await once(proxy, 'listening')
    neonConfig.webSocketConstructor = WebSocket
    neonConfig.wsProxy = () => '127.0.0.1:' + proxy.address().port
    neonConfig.useSecureWebSocket = neonConfig.pipelineConnect = false
    console.log(await createLocksmith({ client: new Pool({ connectionString: url }) }).using('neon', () => attemptCount))
    process.exit()`
  // The first two attempts fail. On a busy machine, a login or a statement that takes five seconds opens a further connection.
  expect(Number(await runProgram(['@neondatabase/serverless', 'ws'], code))).toBeGreaterThanOrEqual(3)
})

test('says what to pass instead of a single connection or an ORM', async () => {
  const code = `import { drizzle } from 'drizzle-orm/node-postgres'
    import createKnex from 'knex'
    import pg from 'pg'
    import postgres from 'postgres'
    import { DataSource } from 'typeorm'
    const [pool, sql] = [new pg.Pool({ connectionString: url }), postgres(url)]
    const pooled = await pool.connect()
    function explain(client) {
      try {
        createLocksmith({ client })
      } catch (error) {
        console.log(error.code, error.message)
      }
    }
    for (const client of [new pg.Client(url), pooled, pg, drizzle(pool), createKnex({ client: 'pg' }), new DataSource({ type: 'postgres' })]) explain(client)
    await sql.begin(explain)
    pooled.release()
    await Promise.all([pool.end(), sql.end()])`
  const expected = [
    /a single pg Client: .*pass a pg Pool/,
    /a single pg Client: .*pass a pg Pool/,
    /the pg module: .*new pg\.Pool/,
    /a Drizzle database: .*db\.\$client/,
    /a Knex instance: .*as url/,
    /a TypeORM DataSource: .*driver\.master/,
    /a SQL tag function .*transaction: .*postgres\.js instance/,
  ]
  const output = await runProgram(['drizzle-orm', 'knex', 'pg', 'postgres', 'typeorm'], code)
  expect(output.split('\n')).toEqual(expected.map(({ source }) => expect.stringMatching(`^LOCK_OPTION client is ${source}`)))
  expect(output).not.toMatch(/redis|of.{1,3}a.{1,3}test/i)
})
