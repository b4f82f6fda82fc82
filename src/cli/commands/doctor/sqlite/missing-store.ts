/** The `doctor` checks for a SQLite store that does not exist yet. They run on a temporary store, as close to its path as possible. */

import { lstatSync, mkdtempSync, rmSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { createLocksmith, type Locksmith } from '../../../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../../../options/locksmith.js'
import { ALL_STORES } from '../../../../store/all-stores.js'
import { translateFileError } from '../../../../store/sqlite/directory/failures.js'
import { shutDown } from '../../../signals/shutdown.js'
import { describeMissingStore } from '../../missing-store.js'
import { type Finding, note, problem } from '../finding.js'
import { checkSqliteStore } from './checks.js'

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export async function checkDirectory(locksmith: Locksmith, { dir }: { dir: string }, options: LocksmithOptions): Promise<Finding[]> {
  const missing = describeMissingStore(options)
  if (missing === undefined) return checkSqliteStore(locksmith, dir, options)
  const resumeSignals = deferSignals()
  try {
    const tempDir = mkdtempSync(join(findExistingAncestor(dir), '.halocksmith-doctor-'))
    const findings = await checkTemporaryStore(tempDir, dir, options)
    return [note(`${missing}. The first lock creates it. The following checks used a temporary store`), ...findings]
  } catch (error) {
    const what = `${missing}, and it cannot be created: ${translateFileError(dir, error).message}`
    return [problem(what, 'Lock requests will block or fail.', 'Fix the error above, then run doctor again.')]
  } finally {
    resumeSignals()
  }
}

/** Checks a store in `tempDir` in place of `realDir`, and then deletes `tempDir`. */
async function checkTemporaryStore(tempDir: string, realDir: string, options: LocksmithOptions): Promise<Finding[]> {
  const dir = join(tempDir, basename(realDir))
  // The absolute path contains the working directory, which may have any name.
  const tempOptions = { ...options, url: `file:${dir}`, allowUnusualNames: true }
  const locksmith = createLocksmith(ALL_STORES, tempOptions)
  const findings: Finding[] = []
  try {
    const results = await checkSqliteStore(locksmith, dir, tempOptions)
    // The location of the temporary store is of no interest. A warning or problem applies to the user's path.
    const relevant = results.filter(({ level, what }) => level !== 'note' || !what.includes(tempDir))
    findings.push(...relevant.map((finding) => ({ ...finding, what: finding.what.replaceAll(dir, () => realDir) })))
  } finally {
    await locksmith.close()
    try {
      rmSync(tempDir, { recursive: true, force: true })
    } catch (error) {
      findings.push(note(`could not delete the temporary directory ${tempDir}: ${(error as Error).message}`))
    }
  }
  return findings
}

/** Returns `path` or its closest ancestor that exists. A broken symbolic link counts, because no directory can be created in its place. */
function findExistingAncestor(path: string): string {
  const parent = dirname(path)
  return parent === path || lstatSync(path, { throwIfNoEntry: false }) !== undefined ? path : findExistingAncestor(parent)
}

/** Holds back termination signals, which would leave the temporary directory behind. Returns a function that delivers them. */
function deferSignals(): () => void {
  let received: NodeJS.Signals | undefined
  const onSignal = (signal: NodeJS.Signals): void => {
    received = signal
  }
  for (const signal of SIGNALS) process.on(signal, onSignal)
  return () => {
    for (const signal of SIGNALS) process.off(signal, onSignal)
    if (received !== undefined) shutDown(received)
  }
}
