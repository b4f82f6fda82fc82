/** A Verdaccio registry on a loopback port. It has no uplink, so it serves only what a test has published. */

import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { inject } from 'vitest'
import { freePort } from '../../scripts/servers/redis-server.mjs'
import { until } from '../support/util/until.js'
import { locatePackage } from './project.js'
import { run, userEnv } from './run.js'

export interface Registry {
  readonly url: string
  /** Points npm, pnpm and Yarn to this registry, and hides the user's own settings, credentials and caches from them. */
  readonly env: NodeJS.ProcessEnv
  /** Adds an installed package and its dependencies. Does not use npm, which would follow a package's `publishConfig`. */
  upload(packageDir: string): Promise<void>
  stop(): Promise<void>
}

/** @param dir an empty directory for the registry's data */
export async function startRegistry(dir: string): Promise<Registry> {
  const address = `127.0.0.1:${await freePort()}`
  const url = `http://${address}`
  const packages = { '**': { access: '$all', publish: '$all' } }
  const config = { storage: 'storage', listen: address, packages, web: { enable: false }, log: { type: 'stdout', level: 'fatal' } }
  writeFileSync(join(dir, 'config.yaml'), JSON.stringify(config))
  const args = [join(await locatePackage('verdaccio'), 'bin/verdaccio'), '--config', 'config.yaml']
  const server = spawn(inject('runtimes')['Node.js 24'], args, { cwd: dir, env: userEnv(), stdio: 'inherit' })
  const exited = once(server, 'exit')
  const stop = async (): Promise<void> => {
    server.kill('SIGKILL')
    await exited
  }
  await until(() => fetch(`${url}/-/ping`).catch(() => false), { description: 'the registry responds', timeoutMs: 60_000 }).catch(
    async (error) => {
      await stop()
      throw error
    },
  )
  return { url, env: createEnv(dir, address), upload: (packageDir) => upload(url, packageDir, dir), stop }
}

function createEnv(dir: string, address: string): NodeJS.ProcessEnv {
  const registry = `http://${address}/`
  // npm does not publish without a token. The registry treats an unknown one as an anonymous user.
  writeFileSync(join(dir, '.npmrc'), `registry=${registry}\n//${address}/:_authToken=anonymous\nupdate-notifier=false\n`)
  const inherited = Object.keys(process.env).filter((name) => /^(p?npm_|yarn_|xdg_|github_|ci$)|_proxy$/i.test(name))
  return {
    ...Object.fromEntries(inherited.map((name) => [name, undefined])),
    HOME: dir,
    npm_config_registry: registry,
    YARN_NPM_REGISTRY_SERVER: registry,
    YARN_UNSAFE_HTTP_WHITELIST: '127.0.0.1',
    YARN_ENABLE_TELEMETRY: '0',
    // Yarn 4 ignores versions that were published recently.
    YARN_NPM_MINIMAL_AGE_GATE: '0',
  }
}

async function upload(url: string, packageDir: string, dir: string): Promise<void> {
  const manifest = JSON.parse(readFileSync(join(packageDir, 'package.json'), 'utf8'))
  const { name, version, dependencies = {} } = manifest
  const [file, archive] = [`${basename(name)}-${version}.tgz`, join(dir, 'upload.tgz')]
  await run(dirname(packageDir), 'tar', '-czf', archive, '--exclude=node_modules', basename(packageDir))
  const data = readFileSync(archive)
  const dist = { tarball: `${url}/${name}/-/${file}`, shasum: createHash('sha1').update(data).digest('hex') }
  const body = JSON.stringify({
    name,
    'dist-tags': { latest: version },
    versions: { [version]: { ...manifest, dist } },
    _attachments: { [file]: { data: data.toString('base64'), length: data.length } },
  })
  const response = await fetch(`${url}/${encodeURIComponent(name)}`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body,
  })
  // 409: another package has the same dependency.
  if (!response.ok && response.status !== 409) throw new Error(`cannot upload ${name}: ${await response.text()}`)
  for (const dependency of Object.keys(dependencies)) await upload(url, findDependency(packageDir, dependency), dir)
}

function findDependency(from: string, name: string): string {
  const candidate = join(from, 'node_modules', name)
  return existsSync(candidate) || dirname(from) === from ? realpathSync(candidate) : findDependency(dirname(from), name)
}
