// @ts-check
/** Starts MariaDB or MySQL on loopback, with the user `root` and the database `app`. */

import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { findProgram, HOST, ServerProcess } from './server-process.mjs'

export const NO_MYSQL =
  'MariaDB or MySQL (mariadbd, mysqld) not found on PATH. Install a package such as mariadb-server (Debian) or mysql (Homebrew)'

const INITIALIZE_TIMEOUT_MS = 180_000

export const findMysql = () => findProgram(['mariadbd', 'mysqld'])

export class Mysql extends ServerProcess {
  password = String(randomUUID())

  /** @param {readonly string[]} args additional options of the server */
  constructor(args = [], program = findMysql()) {
    super('mysql')
    if (program === undefined) throw new Error(NO_MYSQL)
    this.program = program
    this.args = args
    this.isMariadb = basename(program) === 'mariadbd'
  }

  /** MySQL needs the parameter for a first login without TLS. */
  url({ port = this.port, database = 'app' } = {}) {
    return `mysql://root:${this.password}@${HOST}:${port}/${database}?allowPublicKeyRetrieval=true`
  }

  /** @override */
  async initialize() {
    const [file, flag] = this.isMariadb
      ? [join(dirname(this.program), '../bin/mariadb-install-db'), '--skip-test-db']
      : [this.program, '--initialize-insecure']
    await promisify(execFile)(file, [...this.#getCommonArgs(), flag], { timeout: INITIALIZE_TIMEOUT_MS })
  }

  /** @override */
  getCommand() {
    const initFile = join(this.dir, 'init.sql')
    writeFileSync(initFile, `ALTER USER root@localhost IDENTIFIED BY '${this.password}';\nCREATE DATABASE IF NOT EXISTS app;\n`)
    const addresses = [`--socket=${join(this.dir, 'socket')}`, `--port=${this.port}`, `--bind-address=${HOST}`, '--loose-mysqlx=0']
    return { file: this.program, args: [...this.#getCommonArgs(), ...addresses, `--init-file=${initFile}`, ...this.args] }
  }

  /** @override */
  async isReady() {
    return (await this.query('SELECT 1')).length === 1
  }

  /** Opens a connection, which the caller must close. */
  async connect() {
    const { createConnection } = await import('mysql2/promise')
    const connection = await createConnection(`${this.url()}&multipleStatements=true`)
    // A pending query rejects with the same error.
    connection.on('error', () => {})
    return connection
  }

  /** Runs statements on a new connection. @param {string} sql @returns {Promise<any[]>} */
  async query(sql) {
    const connection = await this.connect()
    return /** @type {any[]} */ ((await connection.query(sql).finally(() => connection.destroy()))[0])
  }

  #getCommonArgs() {
    const user = process.getuid?.() === 0 ? ['--user=root'] : []
    const log = this.isMariadb ? '--innodb-log-file-size=32M' : '--loose-innodb-redo-log-capacity=32M'
    return ['--no-defaults', `--datadir=${this.dataDir}`, `--tmpdir=${this.dir}`, '--performance-schema=0', log, ...user]
  }
}
