// @ts-check
// Runs a command, and fails if it connects to a server that it did not start: node scripts/forbid-servers.mjs npm test
//
// This script listens where a developer's own servers would, and names them in the usual environment variables. The default ports must be
// free, so .ci/laptop runs it in a network namespace.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:net'

const DEFAULT_PORTS = { redis: 6379, sentinel: 26379, postgres: 5432, mysql: 3306, mongodb: 27017 }

const URLS = {
  REDIS_URL: `redis://127.0.0.1:${DEFAULT_PORTS.redis}`,
  DATABASE_URL: `postgres://app@127.0.0.1:${DEFAULT_PORTS.postgres}/app`,
  HALOCKSMITH_URL: `mysql://app@127.0.0.1:${DEFAULT_PORTS.mysql}/app`,
}

const [program, ...args] = process.argv.slice(2)
if (program === undefined) throw new Error('Usage: node scripts/forbid-servers.mjs <command>')

/** @type {Set<string>} */
const contacted = new Set()

for (const [name, port] of Object.entries(DEFAULT_PORTS)) {
  const server = createServer((socket) => {
    contacted.add(`${name} on port ${port}`)
    socket.destroy()
  })
  await once(server.listen(port, '127.0.0.1'), 'listening')
  server.unref()
}

const [exitCode] = await once(spawn(program, args, { stdio: 'inherit', env: { ...process.env, ...URLS } }), 'exit')
for (const server of contacted) console.error(`failed: ${program} ${args.join(' ')} connected to a server that it did not start: ${server}`)
process.exitCode = contacted.size > 0 ? 1 : (exitCode ?? 1)
