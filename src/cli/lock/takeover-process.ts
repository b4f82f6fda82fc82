/**
 * Holds a lock in place of a `halocksmith` that was killed, until its command has ended. The command's guardian starts this program, and
 * closes its input then. The guardian can't hold the lock itself, because it is only a shell.
 */

import { createLocksmith } from '../../locksmith/locksmith.js'
import { FORWARDED_SIGNALS } from '../signals/probe.js'
import { TRANSFER_ENV_VAR, type TransferredLock } from './lock-transfer.js'

async function standIn({ options, lock }: TransferredLock): Promise<void> {
  const locksmith = createLocksmith(options)
  const ended = new Promise<void>((resolve) => void process.stdin.once('end', resolve).once('error', resolve).resume())
  const held = await locksmith.restore(lock)
  await ended
  await held.release()
  await locksmith.close()
}

// As in `keeper.ts`: the command may need some time after such a signal.
for (const signal of FORWARDED_SIGNALS) process.on(signal, () => {})
// Nobody is left to hear of an error. The lock ends with its lease.
void standIn(JSON.parse(process.env[TRANSFER_ENV_VAR] as string)).catch(() => process.exit(1))
