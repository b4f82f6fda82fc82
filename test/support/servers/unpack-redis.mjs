// @ts-check
/** Gives the tests a Redis server on Debian and Ubuntu by unpacking its packages. Needs no root, and writes only inside the given folder. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

/** `redis-tools` has the executable, and `redis-server` a link to it. */
const PACKAGES = ['redis-server', 'redis-tools']

/** Starts the unpacked server with the unpacked libraries. */
const LAUNCHER = `#!/bin/sh
root=\${0%/*}/..
LD_LIBRARY_PATH=$(printf '%s:' "$root"/usr/lib/*-linux-* "$root"/lib/*-linux-*)$root/usr/lib exec "$root/usr/bin/redis-server" "$@"
`

/**
 * Does nothing if the cache already has the server.
 *
 * @param {string} cacheFolder created if it is missing
 * @param {number} [timeoutMs] for all commands together
 * @returns {Promise<string>} the folder to add to PATH
 * @throws Error a command is missing, failed or timed out; the message is one line
 */
export async function unpackRedis(cacheFolder, timeoutMs = 120_000) {
  const root = join(cacheFolder, 'redis')
  const launcherFolder = join(root, 'launcher')
  if (existsSync(launcherFolder)) return launcherFolder
  await mkdir(cacheFolder, { recursive: true })
  // Built in a temporary folder and then renamed, because another process may be doing the same.
  const work = await mkdtemp(join(cacheFolder, 'new-'))
  try {
    await unpackInto(work, AbortSignal.timeout(timeoutMs))
    await rename(join(work, 'root'), root).catch((error) => {
      if (!existsSync(launcherFolder)) throw error
    })
    return launcherFolder
  } finally {
    await rm(work, { recursive: true, force: true })
  }
}

/**
 * @param {string} work gets the result as `root`
 * @param {AbortSignal} signal
 */
async function unpackInto(work, signal) {
  const run = (/** @type {string} */ file, /** @type {string[]} */ ...args) =>
    promisify(execFile)(file, args, { cwd: work, signal }).catch((error) => {
      const reason = signal.aborted ? 'timed out' : (/^E: .*/m.exec(error.stderr)?.[0] ?? error.message.split('\n')[0])
      throw new Error(`${file}: ${reason}`, { cause: error })
    })
  const apt = (/** @type {string[]} */ ...args) => run('apt-get', '-c', 'apt.conf', ...args)

  // Private package lists, cache and logs, and none of the system's hooks, which write elsewhere.
  const folders = ['Dir::State::Lists', 'Dir::Cache', 'Dir::Log'].map((key) => `${key} "${work}/apt";\n`).join('')
  await writeFile(join(work, 'apt.conf'), `${folders}APT::Sandbox::User "";\n#clear APT::Update;\n#clear AptCli::Hooks;\n`)
  await mkdir(join(work, 'apt/partial'), { recursive: true })
  await apt('update')
  const plan = await apt('--simulate', '--no-install-recommends', 'install', 'redis-tools')
  await apt('download', ...PACKAGES, ...(plan.stdout.match(/(?<=^Inst )lib\S+/gm) ?? []))
  for (const file of await readdir(work)) {
    if (file.endsWith('.deb')) await run('dpkg', '-x', file, 'root')
  }
  await mkdir(join(work, 'root/launcher'))
  await writeFile(join(work, 'root/launcher/redis-server'), LAUNCHER, { mode: 0o755 })
  // A server that does not run must not get into the cache.
  await run(join(work, 'root/launcher/redis-server'), '--version')
}
