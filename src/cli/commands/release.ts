/** `halocksmith release`: frees a lock by force, from all its holders or from one of them. */

import { createInterface } from 'node:readline'
import type { LockInfo } from '../../locks/lock-info.js'
import type { Locksmith } from '../../locksmith/locksmith.js'
import type { ParsedArgs } from '../args/options.js'
import { requireNonEmptyName, requireSingleName, UsageError } from '../args/usage.js'
import type { CliResult } from '../output/cli-result.js'
import { EXIT } from '../output/exit-codes.js'
import { escapeControls } from '../output/table.js'
import { isTerminal } from '../output/terminal.js'
import { formatLockDetails, formatOwner, groupByName, type LockGroup } from './list.js'

export function validateReleaseArgs({ values, positionals }: ParsedArgs): void {
  requireSingleName('release', positionals)
  if (typeof values.holder === 'string') requireNonEmptyName(values.holder)
  if (!values.yes && !isTerminal(0)) throw new UsageError('release asks before it does it, and there is nobody to ask: add --yes')
}

export async function releaseCommand(locksmith: Locksmith, { values, positionals }: ParsedArgs): Promise<CliResult> {
  const name = positionals[0] as string
  const wanted = values.holder as string | undefined
  const look = async (): Promise<LockGroup> => {
    const [view = { name, held: [], pending: [] }] = groupByName(await locksmith.query({ name }))
    return view
  }
  for (let found = await look(); ; ) {
    if (found.held.length === 0) return { code: EXIT.success, output: `nobody holds ${escapeControls(name)}` }
    const before = wanted === undefined ? found : { ...found, held: found.held.filter((holder) => namesOf(holder).includes(wanted)) }
    const { held } = before
    if (wanted !== undefined && held.length !== 1) return { code: EXIT.busy, message: notOne(name, wanted, held) }
    if (!values.yes) {
      if (!(await isSure(before))) return { code: EXIT.busy, message: 'nothing was released' }
      // The answer is about the holders that were shown. If there are others now, ask again.
      const now = await look()
      if (tokensOf(now) !== tokensOf(found)) {
        found = now
        continue
      }
    }
    const count = await locksmith.forceRelease(name, wanted === undefined ? undefined : held[0])
    return {
      code: EXIT.success,
      output: `released ${escapeControls(name)}: ${count === 1 ? 'its holder was' : `${count} holders were`} told`,
    }
  }
}

const tokensOf = ({ held }: LockGroup): string => held.map(({ fencingToken }) => fencingToken).join()

/** All that `--holder` accepts for a holder. Only the token is certainly its own. */
function namesOf(holder: LockInfo): string[] {
  const { fencingToken, host, pid, label } = holder
  return [String(fencingToken), String(pid), `${host}:${pid}`, formatOwner(holder), ...(label === undefined ? [] : [label])]
}

function notOne(name: string, wanted: string, held: readonly LockInfo[]): string {
  const count = held.length === 0 ? 'no holder is' : `${held.length} holders are`
  return `nothing was released: ${count} ${escapeControls(wanted)}. Name one by its token, which halocksmith show ${escapeControls(name)} lists`
}

/** Asks a person. Ctrl-C, Ctrl-D and anything but yes mean no. */
function isSure(view: LockGroup): Promise<boolean> {
  const { stdin: input, stderr: output } = process
  output.write(`${formatLockDetails(view, { isTTY: output.isTTY, columns: output.columns }).join('\n')}\n`)
  const { length } = view.held
  const question =
    length === 1
      ? 'Release it? Its holder is told, and may still be writing.'
      : `Release it from all ${length} holders? They are told, and may still be writing. For one of them, add --holder TOKEN.`
  const asking = createInterface({ input, output })
  return new Promise((resolve) => {
    asking.once('close', () => resolve(false))
    asking.question(`${question} [y/N] `, (answer) => {
      resolve(/^y(es)?$/i.test(answer.trim()))
      asking.close()
    })
  })
}
