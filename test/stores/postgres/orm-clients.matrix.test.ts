// Needs several ORMs.

/** ORMs that are passed as `client`. The libraries that CI installs are in test/package/postgres-drivers.ci.test.ts. None of them connects. */

import { createRequire } from 'node:module'
import { expect, test } from 'vitest'
import { createLocksmith } from '../../../src/index.js'
import { locatePackage } from '../../package/project.js'
import { createPrisma8, installPrisma8 } from '../../support/databases/prisma.js'
import { expectOptionError } from '../../support/option-error.js'

const createMikroOrm = ({ MikroORM }: any) => new MikroORM({ dbName: 'shop', entities: [], discovery: { warnWhenNoEntities: false } })

test.for<[string, string, (library: any, load: NodeJS.Require) => unknown, RegExp]>([
  ['a Kysely instance', 'kysely', ({ Kysely, PostgresDialect }) => new Kysely({ dialect: new PostgresDialect({}) }), /PostgresDialect/],
  ['a Sequelize instance', 'sequelize', ({ Sequelize }) => new Sequelize({ dialect: 'postgres' }), /as url/],
  ['a MikroORM instance', '@mikro-orm/postgresql', createMikroOrm, /as url/],
  ['a MikroORM EntityManager', '@mikro-orm/postgresql', (library) => createMikroOrm(library).em, /as url/],
  ['a pg-promise database', 'pg-promise', (initialize) => initialize()({ database: 'shop' }), /db\.\$pool/],
  [
    'a Prisma client',
    '@prisma/client',
    ({ PrismaClient }, load) => new PrismaClient({ adapter: new (load('@prisma/adapter-pg').PrismaPg)({}) }),
    /as url/,
  ],
])('says what to pass instead of %s', { timeout: 300_000 }, async ([description, name, create, replacement]) => {
  const load = createRequire(`${await locatePackage(name)}/`)
  const client = create(load(name), load) as object
  const { message } = expectOptionError(() => createLocksmith({ client }))
  expect(message).toContain(`client is ${description}: `)
  expect(message).toMatch(replacement)
})

test('says what to pass instead of a client of Prisma 8', { timeout: 300_000 }, async () => {
  const client = createPrisma8(createRequire(await installPrisma8()), 'postgres://localhost/shop')
  expect(expectOptionError(() => createLocksmith({ client })).message).toMatch(/client is a client of Prisma 8: .* as url/)
})
