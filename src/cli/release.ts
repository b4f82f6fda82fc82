/** `halocksmith release`: frees a lock by force, from all its holders or from one of them. */

import { createInterface } from 'node:readline'
import type { LockInfo } from '../locks/lock-info.js'
import type { Locksmith } from '../locksmith/locksmith.js'
import { EXIT } from './exit-codes.js'
import { details, type NameView, viewsOf, who } from './list.js'
import type { Parsed } from './options.js'
import type { Outcome } from './outcome.js'
import { plain } from './table.js'
import { isTerminal } from './terminal.js'
import { notEmpty, onlyName, UsageError } from './usage.js'

export function checkRelease({ values, positionals }: Parsed): void {
  onlyName('release', positionals)
  if (typeof values.holder === 'string') notEmpty(values.holder)
  if (!values.yes && !isTerminal(0)) throw new UsageError('release asks before it does it, and there is nobody to ask: add --yes')
}

export async function release(locksmith: Locksmith, { values, positionals }: Parsed): Promise<Outcome> {
  const name = positionals[0] as string
  const wanted = values.holder as string | undefined
  const look = async (): Promise<NameView> => {
    const [view = { name, held: [], pending: [] }] = viewsOf(await locksmith.query({ name }))
    return view
  }
  for (let found = await look(); ; ) {
    if (found.held.length === 0) return { code: EXIT.done, output: `nobody holds ${plain(name)}` }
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
    return { code: EXIT.done, output: `released ${plain(name)}: ${count === 1 ? 'its holder was' : `${count} holders were`} told` }
  }
}

const tokensOf = ({ held }: NameView): string => held.map(({ fencingToken }) => fencingToken).join()

/** All that `--holder` accepts for a holder. Only the token is certainly its own. */
function namesOf(holder: LockInfo): string[] {
  const { fencingToken, host, pid, label } = holder
  return [String(fencingToken), String(pid), `${host}:${pid}`, who(holder), ...(label === undefined ? [] : [label])]
}

function notOne(name: string, wanted: string, held: readonly LockInfo[]): string {
  const count = held.length === 0 ? 'no holder is' : `${held.length} holders are`
  return `nothing was released: ${count} ${plain(wanted)}. Name one by its token, which halocksmith show ${plain(name)} lists`
}

/** Asks a person. Ctrl-C, Ctrl-D and anything but yes mean no. */
function isSure(view: NameView): Promise<boolean> {
  const { stdin: input, stderr: output } = process
  output.write(`${details(view, { isTTY: output.isTTY, columns: output.columns }).join('\n')}\n`)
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
