// A service guards its transaction, passes the lock to a worker, and commits when the worker has committed a guarded transaction too.

import { createLocksmith, type HeldLock } from 'halocksmith'
import { guard } from 'halocksmith/fence'
import { createPool } from 'mysql2/promise'

const url = process.env.DATABASE_URL as string
const pool = createPool(url)
const [service, worker] = [createLocksmith({ url }), createLocksmith({ url })]

async function transact(lock: HeldLock, work?: () => Promise<void>): Promise<void> {
  const connection = await pool.getConnection()
  await connection.query('SET innodb_lock_wait_timeout = 10')
  await connection.beginTransaction()
  await guard(lock, connection)
  await work?.()
  await connection.commit()
  connection.release()
}

const lock = await service.acquire(`order:${process.pid}`, { ttlMs: 60_000 })
await transact(lock, async () => transact(await worker.restore(lock.serialize())))
console.log('ok')

await Promise.all([service.close(), worker.close(), pool.end()])
