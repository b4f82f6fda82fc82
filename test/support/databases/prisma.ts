import { cp } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { downloadEnv, runWithEnv } from '../../package/run.js'
import { installPinned } from '../install.js'
import type { LibraryOpener } from './libraries.js'

/** Prisma is installed separately: it is five times the size of the other libraries together, and its client is generated from a schema. */

const PRISMA_DIR = fileURLToPath(new URL('prisma/', import.meta.url))
const PRISMA_8_DIR = fileURLToPath(new URL('prisma-8/', import.meta.url))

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

/** Prisma 8 has other packages and another API, and needs no generated client. @returns the `node_modules` directory */
export const installPrisma8 = (): Promise<string> => installPinned(PRISMA_8_DIR)

/** Returns a client of Prisma 8. Raw statements need no model in its contract. */
export function createPrisma8(load: (name: string) => any, url: string): any {
  const { defineContract, postgres15, postgresDriver } = load('@prisma/orm-postgres/contract-builder')
  const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, () => ({ models: {} }))
  return load('@prisma/orm-postgres/runtime').default({ contract, url, verifyContractSignature: false })
}

export const openPrisma8: LibraryOpener = (load, url) => {
  const db = createPrisma8(load, url)
  const run = (tx: any, statement: string) => tx.execute(tx.raw.sql([statement]).affectedCount().build())
  return {
    transact: (work) => db.transaction((tx: any) => work(tx, (statement) => run(tx, statement))),
    pools: [db],
    close: () => db.close(),
  }
}
