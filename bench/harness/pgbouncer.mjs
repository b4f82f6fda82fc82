// @ts-check
/** Starts PgBouncer on loopback, for one user that needs no password. */
import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { poll } from '../../scripts/servers/poll.mjs'
import { chownToServerUser, getUnprivilegedUser, HOST, START_TIMEOUT_MS } from '../../scripts/servers/postgres-server.mjs'
import { freePort, spawnWatchdog } from '../../scripts/servers/redis-server.mjs'

export function findPgBouncer() {
  const dirs = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin']
  return dirs.map((dir) => join(dir, 'pgbouncer')).find((file) => existsSync(file))
}

/**
 * @param {string} program
 * @param {import('../../scripts/servers/postgres-server.mjs').Postgres} server
 * @param {{ user: string, database: string }} login
 * @param {'transaction' | 'session'} mode
 */
export async function startPgBouncer(program, server, { user, database }, mode) {
  const port = await freePort()
  const [settings, users] = [join(server.dir, 'pgbouncer.ini'), join(server.dir, 'pgbouncer-users')]
  await writeFile(users, `"${user}" ""\n`)
  await writeFile(
    settings,
    `[databases]
${database} = host=${HOST} port=${server.port}
[pgbouncer]
listen_addr = ${HOST}
listen_port = ${port}
unix_socket_dir =
auth_type = trust
auth_file = ${users}
pool_mode = ${mode}
`,
  )
  for (const file of [settings, users]) await chownToServerUser(file)
  const child = spawn(program, [settings], { ...getUnprivilegedUser(), cwd: server.dir, stdio: 'ignore' })
  const exited = new Promise((resolve) => child.once('exit', resolve).once('error', resolve))
  const watchdog = child.pid === undefined ? undefined : spawnWatchdog(child.pid, server.dir)
  const stop = async () => {
    child.kill('SIGKILL')
    await exited
    watchdog?.kill('SIGKILL')
  }
  try {
    const isReady = async () => (await server.query('SELECT 1', [], { user, database, port })).length > 0
    await poll('PgBouncer accepts queries', isReady, START_TIMEOUT_MS)
  } catch (error) {
    await stop()
    throw error
  }
  return { port, stop }
}
