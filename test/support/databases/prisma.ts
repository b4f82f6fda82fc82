import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { runWithEnv } from '../../package/run.js'
import { installPinned } from '../install.js'
import type { Open } from './libraries.js'

/** Prisma by itself: it is five times as large as all the others, and its client has to be made from a schema. */

const PRISMA_FOLDER = fileURLToPath(new URL('prisma/', import.meta.url))

/** Installs Prisma and generates its client. @returns the `node_modules` directory */
export async function installPrisma(): Promise<string> {
  const modules = await installPinned(PRISMA_FOLDER)
  const folder = dirname(modules)
  await cp(join(PRISMA_FOLDER, 'schema.prisma'), join(folder, 'schema.prisma'))
  // It would ask its makers whether there is a newer version.
  const env = { CHECKPOINT_DISABLE: '1', PRISMA_HIDE_UPDATE_MESSAGE: '1' }
  await runWithEnv(env, folder, process.execPath, 'node_modules/prisma/build/index.js', 'generate', '--schema', 'schema.prisma')
  return modules
}

export const openPrisma: Open = async (load, url) => {
  const { PrismaClient } = load('@prisma/client')
  const { PrismaPg } = load('@prisma/adapter-pg')
  const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) })
  return {
    transact: (work) => prisma.$transaction((tx: any) => work(tx, async (text) => tx.$executeRawUnsafe(text))),
    pools: [prisma, prisma.$extends({ name: 'of the shop' })],
    close: () => prisma.$disconnect(),
  }
}
