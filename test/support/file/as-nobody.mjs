// @ts-check
/** Loads the library and then switches to the user `nobody`. Pass it as a lock worker's `module`. Requires root. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createLocksmith } from 'halocksmith'

export { createLocksmith }

const NOBODY = 65_534

// Load the lazily loaded modules first, because that user may lack permission to read them.
const dir = mkdtempSync(join(tmpdir(), 'halocksmith-nobody-'))
const warmUp = createLocksmith({ url: `file:${dir}` })
await warmUp.using('k', () => {})
await warmUp.close()
rmSync(dir, { recursive: true })

process.umask(Number(process.env.UMASK ?? 0o022))
process.setgroups?.([NOBODY])
process.setgid?.(NOBODY)
process.setuid?.(NOBODY)
