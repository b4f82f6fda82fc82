/**
 * Holds the SQLite lock of a killed `halocksmith` process until its command has exited. The watchdog, a shell script that cannot hold a
 * lock itself, starts this program and closes its stdin once the command has exited.
 */

import { createLocksmith } from '../../locksmith/locksmith.js'
import { ALL_STORES } from '../../store/all-stores.js'
import { FORWARDED_SIGNALS } from '../signals/probe.js'
import { TRANSFER_ENV_VAR, type TransferredLock } from './lock-transfer.js'

async function takeOver({ options, lock }: TransferredLock): Promise<void> {
  const locksmith = createLocksmith(ALL_STORES, options)
  const stdinClosed = new Promise<void>((resolve) => void process.stdin.once('end', resolve).once('error', resolve).resume())
  const held = await locksmith.restore(lock)
  await stdinClosed
  await held.release()
  await locksmith.close()
}

// As in `hold-daemon.ts`: the command needs the lock while it shuts down after one of these signals.
for (const signal of FORWARDED_SIGNALS) process.on(signal, () => {})
// There is nowhere to report an error. The lock expires with its lease.
void takeOver(JSON.parse(process.env[TRANSFER_ENV_VAR] as string)).catch(() => process.exit(1))
