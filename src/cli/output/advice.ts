/** Builds the command lines that messages advise. `test/cli/advice.ci.test.ts` runs each of them. */

import { hasPosixProcesses } from '../../util/platform.js'
import { quoteShellWord } from '../../util/quote.js'
import type { ParsedArgs } from '../args/options.js'
import { hasPassword } from './passwords.js'

const ADDRESS_OPTIONS = ['url', 'nodes', 'sentinels']
/** At most a scheme, a host, a port and a path. Any other address may contain a password. */
const PLAIN_ADDRESS = /^([\w+]+:\/\/)?([\w.-]*|\[[\da-f:]+\])(:\d+)?(\/[\w./-]*)?$/i
/** The passwords that can be recognized in the arguments of another program. */
const PASSWORD = /(:\/\/.*:|^[^/]*:(?!\/\/)).*@|password=/is

/**
 * Returns a command line that the user can copy.
 *
 * @param flags all options that decide the effect. To act on the current store, include those of `toStoreFlags()`.
 * @param command for `run`, the command and its arguments
 */
export function formatCommand(subcommand: string, flags: ParsedArgs['values'], name: string, command: readonly string[] = []): string {
  return [
    `halocksmith ${subcommand}`,
    ...Object.entries(flags).flatMap(([option, value]) => (value ? [formatFlag(option, value)] : [])),
    ...(name.startsWith('-') ? ['--'] : []),
    hasPassword(name) ? formatSecret('name', name) : quoteShellWord(name),
    ...(command.length > 0 ? ['--'] : []),
    ...command.map((word) => (PASSWORD.test(word) || hasPassword(word) ? formatSecret('argument', word) : quoteShellWord(word))),
  ].join(' ')
}

function formatFlag(option: string, value: string | true): string {
  if (value === true) return `--${option}`
  const isSecretAddress =
    ADDRESS_OPTIONS.includes(option) && !/^file:/i.test(value) && !value.split(',').every((one) => PLAIN_ADDRESS.test(one))
  const isSecret = isSecretAddress || hasPassword(value)
  return `--${option}${value.startsWith('--') ? '=' : ' '}${isSecret ? formatSecret(option, value) : quoteShellWord(value)}`
}

/** Refers to an environment variable that has the value, or else returns a placeholder. The shells of Windows have no common syntax. */
function formatSecret(placeholder: string, value: string): string {
  const variable = Object.keys(process.env).find((name) => process.env[name] === value && /^[a-z]\w*$/i.test(name))
  return variable !== undefined && hasPosixProcesses() ? `"$${variable}"` : quoteShellWord(`<${placeholder}>`)
}
