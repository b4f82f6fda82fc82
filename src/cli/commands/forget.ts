/** `halocksmith forget`: clears the cached result of a job, so that it runs again. */

import type { Locksmith } from '../../locksmith/locksmith.js'
import type { LocksmithOptions } from '../../options/locksmith.js'
import { escapeControls } from '../../util/quote.js'
import type { ParsedArgs } from '../args/options.js'
import { requireSingleName } from '../args/usage.js'
import { type CliResult, EXIT } from '../output/cli-result.js'
import { formatStore } from './list.js'
import { reportMissingStore } from './missing-store.js'

export const validateForgetArgs = ({ positionals }: ParsedArgs): string => requireSingleName('forget', positionals)

export async function forgetCommand(locksmith: Locksmith, parsed: ParsedArgs, options: LocksmithOptions): Promise<CliResult> {
  const name = validateForgetArgs(parsed)
  const wasCached = !reportMissingStore(options) && (await locksmith.forget(name))
  const label = escapeControls(name)
  const outcome = wasCached ? `cleared the cached result of ${label}` : `${label} has no cached result`
  return { code: EXIT.success, output: `${outcome} in ${formatStore(locksmith)}` }
}
