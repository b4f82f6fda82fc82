import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { downloadEnv, runWithEnv } from '../../package/run.js'
import { installPinned } from '../install.js'
import type { LibraryOpener } from './libraries.js'

/** Prisma is installed separately: it is five times the size of the other libraries together, and its client is generated from a schema. */

const PRISMA_DIR = fileURLToPath(new URL('prisma/', import.meta.url))

/** Installs Prisma and generates its client. @returns the `node_modules` directory */
export async function installPrisma(): Promise<string> {
  const modules = await installPinned(PRISMA_DIR)
  const dir = dirname(modules)
  await cp(join(PRISMA_DIR, 'schema.prisma'), join(dir, 'schema.prisma'))
  // Disable Prisma's online update check.
  const env = { ...downloadEnv(), CHECKPOINT_DISABLE: '1', PRISMA_HIDE_UPDATE_MESSAGE: '1' }
  await runWithEnv(env, dir, process.execPath, 'node_modules/prisma/build/index.js', 'generate', '--schema', 'schema.prisma')
  return modules
}

export const openPrisma: LibraryOpener = async (load, url) => {
  const { PrismaClient } = load('@prisma/client')
  const { PrismaPg } = load('@prisma/adapter-pg')
  const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) })
  return {
    transact: (work) => prisma.$transaction((tx: any) => work(tx, async (statement) => tx.$executeRawUnsafe(statement))),
    pools: [prisma, prisma.$extends({ name: 'of the shop' })],
    close: () => prisma.$disconnect(),
  }
}
