/** Installs pinned versions of the supported runtimes, so that tests do not depend on the Node.js that runs them. */

import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { npm, run } from './run.js'

export const RUNTIMES = ['Node.js 20', 'Node.js 24', 'Bun', 'Deno'] as const
export type Runtime = (typeof RUNTIMES)[number]

/**
 * Bun and Deno publish their binaries on npm, and `runtimes/package.json` pins them. The Node.js project does not, so Node.js comes from
 * conda-forge, which needs `micromamba` on the PATH.
 *
 * @returns the path of each executable
 */
export async function installRuntimes(folder: string): Promise<Record<Runtime, string>> {
  await cp(fileURLToPath(new URL('runtimes', import.meta.url)), folder, { recursive: true })
  await npm(folder, 'ci', '--ignore-scripts')
  const { platform, arch } = process
  return {
    'Node.js 20': await installNode(folder, '20.20.2'),
    'Node.js 24': await installNode(folder, '24.16.0'),
    Bun: join(folder, `node_modules/@oven/bun-${platform}-${arch === 'arm64' ? 'aarch64' : arch}/bin/bun`),
    Deno: join(folder, `node_modules/@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}/deno`),
  }
}

async function installNode(folder: string, version: string): Promise<string> {
  const prefix = join(folder, `node-${version}`)
  await run(folder, 'micromamba', 'create', '--quiet', '--yes', '--prefix', prefix, '--channel', 'conda-forge', `nodejs=${version}`)
  return join(prefix, 'bin/node')
}
