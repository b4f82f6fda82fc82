/** How each library in docs/orms.md connects and runs a statement. The table on that page supplies the rest. */

export interface Library {
  /** The row of the table, if it differs from the key. */
  readonly row?: string
  /** The packages that the program can import in addition to halocksmith and `pg`: see `createProject`. */
  readonly packages: readonly string[]
  /** Declares the variables that the table uses. `url` is in scope. */
  readonly connect: string
  /** An expression for the rows of the statement `text` in the transaction `tx`. */
  readonly query: string
  /** An expression for the object that is most easily mistaken for a transaction. */
  readonly root: string
  readonly close: string
  /** After a failed rollback, the library never releases the connection, so `close` does not settle. The page says so. */
  readonly leaksLostConnection?: true
  /** Returns the expression that runs the table's `guard()` line in a transaction, if the line does not begin one itself. */
  readonly wrap?: (line: string) => string
  /** Belongs to orms.ci.test.ts. orms.matrix.test.ts repeats its scenarios with the other libraries. */
  readonly ci?: true
}

const POOL = "import pg from 'pg'\nconst pool = new pg.Pool({ connectionString: url })"

/** Returns a `wrap` function for a transaction that the application ends itself. An empty `call` stands for the table's line. */
const manually =
  (begin: string, call: string, commit: string, rollback: string, release = '') =>
  (line: string) =>
    `(async () => {
  ${begin}
  try {
    await ${call || line}
    await ${commit}
  } catch (error) {
    await ${rollback}
    throw error
  } finally {
    ${release}
  }
})()`

const drizzle = (driver: string, query: string): Library => ({
  row: 'Drizzle',
  packages: ['drizzle-orm'],
  connect: `import { drizzle } from 'drizzle-orm/${driver}'\nconst db = drizzle(url)`,
  query,
  root: 'db',
  close: 'db.$client.end()',
})

const KYSELY: Library = {
  row: 'Kysely',
  packages: ['kysely'],
  connect: `${POOL}
    import { CamelCasePlugin, Kysely, PostgresDialect, sql } from 'kysely'
    const db = new Kysely({ dialect: new PostgresDialect({ pool }), plugins: [new CamelCasePlugin()] })`,
  query: '(await sql.raw(text).execute(tx)).rows',
  root: 'db',
  close: 'db.destroy()',
}

const TYPEORM: Library = {
  row: 'TypeORM',
  packages: ['typeorm'],
  connect: "import { DataSource } from 'typeorm'\nconst dataSource = await new DataSource({ type: 'postgres', url }).initialize()",
  query: 'tx.query(text)',
  root: 'dataSource.manager',
  close: 'dataSource.destroy()',
}

const SEQUELIZE: Library = {
  row: 'Sequelize',
  packages: ['sequelize'],
  connect: "import { Sequelize } from 'sequelize'\nconst sequelize = new Sequelize(url, { logging: false })",
  query: '(await sequelize.query(text, { transaction: tx }))[0]',
  root: 'sequelize',
  close: 'sequelize.close()',
}

const MIKRO_ORM: Library = {
  row: 'MikroORM',
  packages: ['@mikro-orm/postgresql'],
  connect: `import { EntitySchema, MikroORM } from '@mikro-orm/postgresql'
    const Book = new EntitySchema({ name: 'Book', properties: { id: { type: 'number', primary: true } } })
    const orm = await MikroORM.init({ clientUrl: url, entities: [Book] })`,
  query: 'tx.execute(text)',
  root: 'orm.em',
  close: 'orm.close()',
  leaksLostConnection: true,
}

export const LIBRARIES: Record<string, Library> = {
  pg: {
    packages: [],
    connect: POOL,
    query: '(await tx.query(text)).rows',
    root: 'pool',
    close: 'pool.end()',
    wrap: manually(
      "const client = await pool.connect(); await client.query('BEGIN')",
      '',
      "client.query('COMMIT')",
      "client.query('ROLLBACK')",
      'client.release()',
    ),
  },
  'postgres.js': {
    packages: ['postgres'],
    connect: "import postgres from 'postgres'\nconst sql = postgres(url)",
    query: 'tx.unsafe(text)',
    root: 'sql',
    close: 'sql.end()',
  },
  'pg-promise': {
    packages: ['pg-promise'],
    connect: "import pgPromise from 'pg-promise'\nconst db = pgPromise()(url)",
    query: 'tx.any(text)',
    root: 'db',
    close: 'db.$pool.end()',
  },
  Prisma: {
    packages: ['@prisma/client', '@prisma/adapter-pg'],
    connect: `import { PrismaPg } from '@prisma/adapter-pg'
      import { PrismaClient } from '@prisma/client'
      const transactionOptions = { maxWait: 60_000, timeout: 60_000 }
      const prisma = new PrismaClient({ adapter: new PrismaPg({ connectionString: url }), transactionOptions })`,
    query: 'tx.$queryRawUnsafe(text)',
    root: 'prisma',
    close: 'prisma.$disconnect()',
  },
  'Drizzle on pg': { ...drizzle('node-postgres', '(await tx.execute(text)).rows'), ci: true },
  'Drizzle on postgres.js': { ...drizzle('postgres-js', 'tx.execute(text)'), packages: ['drizzle-orm', 'postgres'] },
  Knex: {
    packages: ['knex'],
    connect: "import createKnex from 'knex'\nconst knex = createKnex({ client: 'pg', connection: url })",
    query: '(await tx.raw(text)).rows',
    root: 'knex',
    close: 'knex.destroy()',
    ci: true,
  },
  Kysely: KYSELY,
  'Kysely, with a controlled transaction': {
    ...KYSELY,
    wrap: manually(
      'const trx = await db.startTransaction().execute()',
      'guard(lock, trx)',
      'trx.commit().execute()',
      'trx.rollback().execute()',
    ),
  },
  TypeORM: TYPEORM,
  'TypeORM, with a QueryRunner': {
    ...TYPEORM,
    wrap: manually(
      'const runner = dataSource.createQueryRunner(); await runner.startTransaction()',
      'guard(lock, runner)',
      'runner.commitTransaction()',
      'runner.rollbackTransaction()',
      'await runner.release()',
    ),
  },
  Sequelize: SEQUELIZE,
  'Sequelize, with an unmanaged transaction': {
    ...SEQUELIZE,
    wrap: manually('const t = await sequelize.transaction()', 'guard(lock, t)', 't.commit()', 't.rollback()'),
  },
  MikroORM: MIKRO_ORM,
  'MikroORM, with begin()': {
    ...MIKRO_ORM,
    wrap: manually('const em = orm.em.fork(); await em.begin()', 'guard(lock, em)', 'em.commit()', 'em.rollback()'),
  },
}
