// @ts-check
/** Provides a Redis server on Debian and Ubuntu by unpacking its packages. Needs no root, and writes only inside the given directory. */
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runIn, unpackPackages } from './unpack-packages.mjs'

/** `redis-tools` has the executable, and `redis-server` a link to it. */
const PACKAGES = ['redis-server', 'redis-tools']

/** Offline, every test run repeats the attempt, and would wait for apt's retries. The timeout is in seconds, and also applies to HTTPS. */
const APT_SETTINGS = 'Acquire::Retries "0";\nAcquire::http::Timeout "5";\n'

/** Starts the unpacked server with the unpacked libraries. */
const LAUNCHER = `#!/bin/sh
root=\${0%/*}/..
LD_LIBRARY_PATH=$(printf '%s:' "$root"/usr/lib/*-linux-* "$root"/lib/*-linux-*)$root/usr/lib exec "$root/usr/bin/redis-server" "$@"
`

/**
 * Does nothing if the cache already has the server.
 *
 * @param {string} cacheDir created if it is missing
 * @param {number} [timeoutMs] for all commands together
 * @returns {Promise<string>} the directory to add to PATH
 * @throws Error a command is missing, failed or timed out; the message is one line
 */
export async function unpackRedis(cacheDir, timeoutMs = 120_000) {
  const root = join(cacheDir, 'redis')
  const launcherDir = join(root, 'launcher')
  if (existsSync(launcherDir)) return launcherDir
  await mkdir(cacheDir, { recursive: true })
  // Built in a temporary directory and then renamed, because another process may be doing the same.
  const workDir = await mkdtemp(join(cacheDir, 'new-'))
  try {
    await unpackInto(workDir, AbortSignal.timeout(timeoutMs))
    await rename(join(workDir, 'root'), root).catch((error) => {
      if (!existsSync(launcherDir)) throw error
    })
    return launcherDir
  } finally {
    await rm(workDir, { recursive: true, force: true })
  }
}

/**
 * @param {string} workDir receives the result in its subdirectory `root`
 * @param {AbortSignal} signal
 */
async function unpackInto(workDir, signal) {
  await unpackPackages(workDir, PACKAGES, ['redis-tools'], signal, APT_SETTINGS)
  await mkdir(join(workDir, 'root/launcher'))
  await writeFile(join(workDir, 'root/launcher/redis-server'), LAUNCHER, { mode: 0o755 })
  // A server that does not run must not get into the cache.
  await runIn(workDir, signal, join(workDir, 'root/launcher/redis-server'), '--version')
}
