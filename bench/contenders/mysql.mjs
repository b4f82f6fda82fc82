// @ts-check
/** Hand-written locks for MySQL, each on a pool of 4 connections. */
import { randomUUID } from 'node:crypto'
import { createPool } from 'mysql2/promise'

const CREATE =
  'CREATE TABLE IF NOT EXISTS locks (name VARBINARY(255) PRIMARY KEY, owner CHAR(36) NOT NULL, expires_at DATETIME(3) NOT NULL)'

/** A minimal durable lock, which cannot wait or renew. @param {string} uri @returns {Promise<import('./index.mjs').Locker>} */
export async function connect(uri) {
  const pool = createPool({ uri, connectionLimit: 4 })
  await pool.query(CREATE)
  return {
    async acquire(name) {
      const values = [name, randomUUID()]
      await pool.execute('INSERT INTO locks VALUES (?, ?, UTC_TIMESTAMP(3) + INTERVAL 30 SECOND)', values)
      return { release: () => pool.execute('DELETE FROM locks WHERE name = ? AND owner = ?', values) }
    },
    close: () => pool.end(),
  }
}

/** `GET_LOCK` writes nothing, and occupies a connection. @param {string} uri @returns {Promise<import('./index.mjs').Locker>} */
export async function connectGetLock(uri) {
  const pool = createPool({ uri, connectionLimit: 4 })
  return {
    async acquire(name) {
      const connection = await pool.getConnection()
      await connection.query('DO GET_LOCK(?, 3600)', [name])
      return { release: () => connection.query('DO RELEASE_LOCK(?)', [name]).finally(() => connection.release()) }
    },
    close: () => pool.end(),
  }
}
