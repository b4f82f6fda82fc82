// @ts-check
/** Counts the statements of a process that waits behind an open transaction that has called `guard()`. */
import { setTimeout as delay } from 'node:timers/promises'
import { createLocksmith } from '../contenders/halocksmith.mjs'
import { getHalocksmith } from '../contenders/index.mjs'
import { entryPoint } from '../harness/packages.mjs'
import { metered } from '../harness/stores.mjs'

export const stores = ['postgres', 'mysql', 'mongodb']

const PARAMS = { full: { settleMs: 1_000, windowMs: 10_000 }, tiny: { settleMs: 0, windowMs: 100 } }

/** @param {import('../main.mjs').Bench} bench */
export async function run(bench) {
  const { settleMs, windowMs } = PARAMS[bench.scale]
  const { url } = getHalocksmith(bench)
  const { guard } = await import(entryPoint('./fence'))
  const [holder, waiter] = [createLocksmith({ url }), createLocksmith({ url })]
  const lock = await holder.acquire('guarded')
  const { transaction, end } = await begin(bench.store.name, url)
  await guard(lock, transaction)
  await lock.release()
  const waiting = waiter.using('guarded', () => {})
  const { requests } = await metered(await bench.store.meter(() => delay(settleMs)), () => delay(windowMs, {}))
  await Promise.all([end(), waiting])
  await Promise.all([holder.close(), waiter.close()])
  return [{ title: 'One waiting process.', columns: ['names', 'statements/s'], rows: [[1, (requests / windowMs) * 1_000]] }]
}

/** @param {string} store @param {string} url */
async function begin(store, url) {
  if (store === 'mongodb') {
    const client = new (await import('mongodb')).MongoClient(url)
    const transaction = client.startSession()
    transaction.startTransaction()
    return { transaction, end: () => transaction.abortTransaction().then(() => client.close()) }
  }
  /** @type {any} */
  const transaction =
    store === 'mysql' ? await (await import('mysql2/promise')).createConnection(url) : new (await import('pg')).Client(url)
  if (store === 'postgres') await transaction.connect()
  await transaction.query('BEGIN')
  return { transaction, end: () => transaction.end() }
}
