/** `halocksmith release`: force-releases a lock from all its holders, or from one of them. */

import { createInterface } from 'node:readline'
import type { LockInfo } from '../../locks/lock-info.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { escapeControls } from '../../util/quote.js'
import type { ParsedArgs } from '../args/options.js'
import { requireNonEmptyName, requireSingleName, UsageError } from '../args/usage.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { isTerminal } from '../output/terminal.js'
import { formatLockDetails, formatProcess, groupByName, type LockGroup } from './list.js'
import { queryOrReport } from './missing-store.js'

export function validateReleaseArgs({ values, positionals }: ParsedArgs): void {
  requireSingleName('release', positionals)
  if (typeof values.holder === 'string') requireNonEmptyName(values.holder)
  if (!values.yes && !isTerminal(0)) throw new UsageError('cannot prompt for confirmation: stdin is not a terminal. Pass --yes')
}

export async function releaseCommand(
  locksmith: Locksmith,
  { values, positionals }: ParsedArgs,
  options: LocksmithOptions,
): Promise<CliResult> {
  const name = positionals[0] as string
  const selector = values.holder as string | undefined
  const query = async (): Promise<LockGroup> => {
    const [group = { name, held: [], pending: [] }] = groupByName(await queryOrReport(locksmith, options, { name }))
    return group
  }
  for (let snapshot = await query(); ; ) {
    if (snapshot.held.length === 0) return { code: EXIT.success, output: `${escapeControls(name)} is not held` }
    const selected =
      selector === undefined ? snapshot : { ...snapshot, held: snapshot.held.filter((holder) => getSelectors(holder).includes(selector)) }
    const { held } = selected
    if (selector !== undefined && held.length !== 1) return { code: EXIT.busy, message: formatSelectorError(name, selector, held) }
    if (!values.yes) {
      if (!(await confirmRelease(selected))) return { code: EXIT.busy, message: 'nothing was released' }
      // The confirmation applies to the holders that were shown. If they have changed, prompt again.
      const latest = await query()
      if (joinTokens(latest) !== joinTokens(snapshot)) {
        snapshot = latest
        continue
      }
    }
    const count = await locksmith.forceRelease(name, selector === undefined ? undefined : held[0])
    return { code: EXIT.success, output: `released ${escapeControls(name)}: notified ${count} ${count === 1 ? 'holder' : 'holders'}` }
  }
}

const joinTokens = ({ held }: LockGroup): string => held.map(({ fencingToken }) => fencingToken).join()

/** Returns the values of `--holder` that match a holder. Only the fencing token is guaranteed to be unique. */
function getSelectors(holder: LockInfo): string[] {
  const { fencingToken, host, pid, label, owner } = holder
  return [
    String(fencingToken),
    String(pid),
    `${host}:${pid}`,
    formatProcess(holder),
    ...[label, owner].filter((text) => text !== undefined),
  ]
}

function formatSelectorError(name: string, selector: string, held: readonly LockInfo[]): string {
  const count = held.length === 0 ? 'no holder matches' : `${held.length} holders match`
  return `nothing was released: ${count} "${escapeControls(selector)}". Pass a fencing token from halocksmith show ${escapeControls(name)}`
}

/** Prompts for confirmation. Ctrl-C, Ctrl-D and any answer other than yes decline. */
function confirmRelease(group: LockGroup): Promise<boolean> {
  const { stdin: input, stderr: output } = process
  output.write(`${formatLockDetails(group, { isTTY: output.isTTY, columns: output.columns }).join('\n')}\n`)
  const { length } = group.held
  const question =
    length === 1
      ? 'Force-release this lock? The holder is notified, but may still be writing.'
      : `Force-release all ${length} holders? They are notified, but may still be writing. To release only one, pass --holder TOKEN.`
  const prompt = createInterface({ input, output })
  return new Promise((resolve) => {
    prompt.once('close', () => resolve(false))
    prompt.question(`${question} [y/N] `, (answer) => {
      resolve(/^y(es)?$/i.test(answer.trim()))
      prompt.close()
    })
  })
}
