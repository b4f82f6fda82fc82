/** Runs nginx as a reverse proxy in front of the dashboard. */

import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { afterEach, beforeEach } from 'vitest'
import { freePort, spawnWatchdog } from '../../../scripts/servers/redis-server.mjs'
import { until } from '../util/until.js'
import { tlsFile } from './tls.js'

/** Debian installs nginx in /usr/sbin, which is not on every user's PATH. */
const program = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin'].map((dir) => join(dir, 'nginx')).find(existsSync)

export const USER = 'ops'
export const PASSWORD = 'secret'

export interface NginxOptions {
  /** Enables TLS and HTTP/2. Default: false. */
  readonly tls?: boolean
  /** Requires basic authentication with {@link USER} and {@link PASSWORD}. Default: false. */
  readonly password?: boolean
}

/**
 * Returns a function that starts nginx with `blocks` inside a `server` block and otherwise default settings, and resolves to its port.
 * The tests are skipped if nginx is not installed.
 */
export function useNginx(): (blocks: string, options?: NginxOptions) => Promise<number> {
  if (program === undefined) beforeEach(({ skip }) => skip("nginx is not installed: it is in Debian's nginx package"))
  const cleanups: (() => Promise<void>)[] = []
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0)) await cleanup()
  })
  return async (blocks, { tls = false, password = false } = {}) => {
    const [dir, port] = [await mkdtemp(join(tmpdir(), 'halocksmith-nginx-')), await freePort()]
    // When root starts nginx, its workers run as another user.
    await chmod(dir, 0o755)
    await writeFile(join(dir, 'users'), `${USER}:{PLAIN}${PASSWORD}\n`)
    const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${dir};`)
    const config = `daemon off; pid ${dir}/pid; error_log stderr; events {}
      http { access_log off; ${temporary.join(' ')}
        server { listen 127.0.0.1:${port}${tls ? ' ssl http2' : ''};
          ${tls ? `ssl_certificate ${tlsFile('server.pem')}; ssl_certificate_key ${tlsFile('server.key')};` : ''}
          ${password ? `auth_basic "tools"; auth_basic_user_file ${dir}/users;` : ''}
          ${blocks} } }`
    await writeFile(join(dir, 'settings'), config)
    const child = spawn(program as string, ['-p', dir, '-e', 'stderr', '-c', join(dir, 'settings')], {
      stdio: ['ignore', 'ignore', 'pipe'],
    })
    let stderr = ''
    child.stderr.on('data', (chunk) => (stderr += chunk))
    const exited = new Promise((resolve) => child.once('exit', resolve))
    const watchdog = spawnWatchdog(child.pid as number, dir)
    cleanups.push(async () => {
      // SIGTERM also stops the workers.
      child.kill('SIGTERM')
      await exited
      watchdog.kill('SIGKILL')
      await rm(dir, { recursive: true, force: true })
    })
    await until(() => child.exitCode !== null || isListening(port), { description: 'nginx listens', timeoutMs: 20_000 })
    if (child.exitCode !== null) throw new Error(`nginx exited: ${stderr}`)
    return port
  }
}

const isListening = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1')
    const finish = (connected: boolean) => () => {
      socket.destroy()
      resolve(connected)
    }
    socket.once('connect', finish(true)).once('error', finish(false))
  })
