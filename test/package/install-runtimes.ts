/** Installs pinned versions of the supported runtimes, so that tests do not depend on the Node.js that runs them. */

import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TestProject } from 'vitest/node'
import { installConda, installPinned } from '../support/install.js'
import { locatePackage } from './project.js'

const NODE_VERSIONS = { 'Node.js 20': '20.20.2', 'Node.js 22': '22.22.3', 'Node.js 24': '24.16.0', 'Node.js 26': '26.10.0' }

export type Runtime = keyof typeof NODE_VERSIONS | 'Bun' | 'Deno'

declare module 'vitest' {
  interface ProvidedContext {
    /** The path of each executable. */
    runtimes: Record<Runtime, string>
  }
}

/** Runs once, before all tests. It also installs `libraries/`, which several test files would otherwise install at the same time. */
export async function installRuntimes(project: TestProject): Promise<void> {
  const [nodes, bunAndDeno] = await Promise.all([installNodes(), installBunAndDeno(), locatePackage('fastify')])
  project.provide('runtimes', { ...nodes, ...bunAndDeno } as Record<Runtime, string>)
}

/** The Node.js project publishes no binaries on npm, so they come from conda-forge. */
async function installNodes(): Promise<Partial<Record<Runtime, string>>> {
  const executables: Record<string, string> = {}
  for (const [name, version] of Object.entries(NODE_VERSIONS)) executables[name] = join(await installConda(`nodejs=${version}`), 'node')
  return executables
}

async function installBunAndDeno(): Promise<Partial<Record<Runtime, string>>> {
  const modules = await installPinned(fileURLToPath(new URL('runtimes', import.meta.url)))
  const { platform, arch } = process
  return {
    Bun: join(modules, `@oven/bun-${platform}-${arch === 'arm64' ? 'aarch64' : arch}/bin/bun`),
    Deno: join(modules, `@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}/deno`),
  }
}
