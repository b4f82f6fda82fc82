/** Runs twemproxy, which routes each command by its first key, and closes the connection on a command that it cannot route. */

import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { BareRedis } from '../../../scripts/servers/bare-redis.mjs'
import { freePort, spawnWatchdog } from '../../../scripts/servers/redis-server.mjs'
import { until } from '../util/until.js'

const HOST = '127.0.0.1'
const PORT_ATTEMPTS = 5

/** Debian installs twemproxy in /usr/sbin, which is not on every user's PATH. */
const program = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin'].map((dir) => join(dir, 'nutcracker')).find(existsSync)

/** Why the tests of twemproxy cannot run, if it is not installed. */
export const NO_TWEMPROXY = program === undefined ? "twemproxy is not installed: it is in Debian's nutcracker package" : undefined

/** Settings of a server pool, as twemproxy's configuration file names them: `{ timeout: 500 }`. */
export type PoolSettings = Readonly<Record<string, string | number | boolean>>

export interface Twemproxy {
  readonly port: number
  /** Without the password of `redis_auth`. */
  readonly url: string
  close(): Promise<void>
}

/**
 * Starts twemproxy with one pool of these servers. It has the default settings, except for `hash`, `hash_tag` and `settings`.
 *
 * @throws Error if twemproxy is not installed or does not start
 */
export async function startTwemproxy(servers: readonly { readonly port: number }[], settings: PoolSettings = {}): Promise<Twemproxy> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await launch(servers, settings)
    } catch (error) {
      // Another process may have bound a port since it was found to be free.
      const isPortInUse = (error as Error).message.includes('Address already in use')
      if (!isPortInUse || attempt === PORT_ATTEMPTS) throw error
    }
  }
}

async function launch(servers: readonly { readonly port: number }[], settings: PoolSettings): Promise<Twemproxy> {
  if (program === undefined) throw new Error(NO_TWEMPROXY)

  const dir = await mkdtemp(join(tmpdir(), 'halocksmith-twemproxy-'))
  const [port, statsPort] = [await freePort(), await freePort()]
  const [configFile, logFile] = [join(dir, 'nutcracker.yml'), join(dir, 'nutcracker.log')]
  await writeFile(configFile, formatConfig(port, servers, settings))
  await writeFile(logFile, '')

  // By default, the statistics are served on all interfaces.
  const statsArgs = [`--stats-addr=${HOST}`, `--stats-port=${statsPort}`]
  const args = [`--conf-file=${configFile}`, `--output=${logFile}`, `--pid-file=${join(dir, 'nutcracker.pid')}`, ...statsArgs]
  const child = spawn(program, args, { stdio: 'ignore' })
  const exited = new Promise((resolve) => child.once('exit', resolve))
  const watchdog = spawnWatchdog(child.pid as number, dir)
  const close = async () => {
    child.kill('SIGKILL')
    await exited
    watchdog.kill('SIGKILL')
    await rm(dir, { recursive: true, force: true })
  }

  const hasExited = () => child.exitCode !== null
  const hasStarted = await until(() => hasExited() || isListening(port), { timeoutMs: 20_000 }).catch(() => false)
  if (!hasStarted || hasExited()) {
    const log = readFileSync(logFile, 'utf8')
    await close()
    throw new Error(`twemproxy did not start:\n${log}`)
  }
  return { port, url: `redis://${HOST}:${port}`, close }
}

async function isListening(port: number): Promise<boolean> {
  const client = await BareRedis.connect({ port }).catch(() => undefined)
  client?.close()
  return client !== undefined
}

function formatConfig(port: number, servers: readonly { readonly port: number }[], settings: PoolSettings): string {
  // The default hash function puts names that differ only at their end on the same server, so a burst might not be spread at all.
  const pool = { listen: `${HOST}:${port}`, redis: true, hash: 'md5', hash_tag: '{}', ...settings }
  return [
    'locks:',
    ...Object.entries(pool).map(([name, value]) => `  ${name}: ${JSON.stringify(value)}`),
    '  servers:',
    // Without a name, a server's share of the keys would depend on its port, and so differ between runs.
    ...servers.map((server, index) => `    - ${HOST}:${server.port}:1 shard-${index}`),
    '',
  ].join('\n')
}
