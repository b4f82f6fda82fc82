// @ts-check
/** A minimal durable lock in MongoDB: one journaled command inserts a document, and another deletes it. It cannot renew. */
import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { MongoClient } from 'mongodb'

const DUPLICATE_KEY = 11_000

/** @param {string} url @returns {Promise<import('./index.mjs').Locker>} */
export async function connect(url) {
  const client = new MongoClient(url, { w: 'majority', journal: true })
  /** @type {import('mongodb').Collection<{ _id: string, owner: string, expiresAt: number }>} */
  const locks = client.db().collection('locks')
  return {
    async acquire(name) {
      const lock = { _id: name, owner: randomUUID() }
      const insert = () => locks.insertOne({ ...lock, expiresAt: Date.now() + 30_000 })
      while (!(await insert().catch((error) => error.code !== DUPLICATE_KEY && Promise.reject(error)))) await delay(1 + 9 * Math.random())
      return { release: () => locks.deleteOne(lock) }
    },
    close: () => client.close(),
  }
}
