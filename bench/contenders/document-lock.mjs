// @ts-check
/** A minimal durable lock in MongoDB: one journaled command inserts a document, and another deletes it. It cannot wait or renew. */
import { randomUUID } from 'node:crypto'
import { MongoClient } from 'mongodb'

/** @param {string} url @returns {Promise<import('./index.mjs').Locker>} */
export async function connect(url) {
  const client = new MongoClient(url, { w: 'majority', journal: true })
  /** @type {import('mongodb').Collection<{ _id: string, owner: string, expiresAt: number }>} */
  const locks = client.db().collection('locks')
  return {
    async acquire(name) {
      const lock = { _id: name, owner: randomUUID() }
      await locks.insertOne({ ...lock, expiresAt: Date.now() + 30_000 })
      return { release: () => locks.deleteOne(lock) }
    },
    close: () => client.close(),
  }
}
