/** A package registry on a loopback port, from which package managers can install an unpublished package by its name. */

import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { basename, dirname, join } from 'node:path'
import { onTestFinished } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { run } from './run.js'

/**
 * Serves unpacked packages and their dependencies, one version of each, until the test ends.
 *
 * @param modules the `node_modules` directory that contains the dependencies
 * @returns the registry's URL
 */
export async function startRegistry(packageDirs: readonly string[], modules: string): Promise<string> {
  const bodies = new Map<string, string | Buffer>()
  const server = createServer((request, response) => {
    const body = bodies.get(decodeURIComponent(request.url as string))
    response.writeHead(body === undefined ? 404 : 200).end(body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`

  const archive = join(createTempDir('registry'), 'package.tgz')
  const dirs = new Set(packageDirs)
  for (const dir of dirs) {
    const manifest = JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8'))
    const { name, version, dependencies = {} } = manifest
    await run(dirname(dir), 'tar', '-czf', archive, basename(dir))
    const [path, tarball] = [`/${name}/-/${version}.tgz`, readFileSync(archive)]
    const dist = { tarball: url + path, integrity: `sha512-${createHash('sha512').update(tarball).digest('base64')}` }
    bodies.set(path, tarball)
    bodies.set(`/${name}`, JSON.stringify({ name, 'dist-tags': { latest: version }, versions: { [version]: { ...manifest, dist } } }))
    for (const dependency of Object.keys(dependencies)) dirs.add(join(modules, dependency))
  }
  return url
}
