/** Generates the `--help` output from the command table. */

import { type OptionSpecs, STORE_OPTIONS } from '../args/options.js'
import { COMMANDS, getCommand } from '../commands.js'
import { COMPLETION_COMMAND, getCompletionScript } from '../completion/scripts.js'

const EXAMPLES = `  export HALOCKSMITH_URL=file:~/.locks                         # the store
  halocksmith run backup -- ./backup.sh                        # one at a time
  halocksmith run --every 24h --wait 2h report -- ./report.sh  # once per day
  halocksmith ls                                               # list holders`

/** @throws UsageError if the command is unknown */
export function formatHelp(command?: string): string {
  if (command === 'completion')
    return `Usage: halocksmith ${COMPLETION_COMMAND.usage}\n${toSentence(COMPLETION_COMMAND.help)}\n\n${COMPLETION_SETUP}`
  // `help` and `version` have no help of their own, so they show the list of commands.
  if (command !== undefined && !command.startsWith('-') && !['help', 'version'].includes(command)) return formatCommandHelp(command)
  const commands = [...Object.values(COMMANDS), COMPLETION_COMMAND].map(({ usage, help }) => `  ${usage.padEnd(32)} ${help}`)
  return `Usage: halocksmith COMMAND [options]
Run commands under locks that processes and machines share, and inspect locks.

${EXAMPLES}

Commands (run halocksmith COMMAND --help for options):
${commands.join('\n')}

Every command needs a store: pass --url, or set HALOCKSMITH_URL.
Its URL is file:DIR, postgres://…, mysql://…, mongodb://… or redis://….`
}

/** @throws UsageError if the shell is not supported */
export const getCompletionOutput = (shell: string | undefined): string =>
  shell === '--help' || shell === '-h' ? formatHelp('completion') : getCompletionScript(shell)

const COMPLETION_SETUP = `  eval "$(halocksmith completion bash)"                    # in ~/.bashrc
  eval "$(halocksmith completion zsh)"                     # in ~/.zshrc
  halocksmith completion fish | source                     # in config.fish`

function formatCommandHelp(command: string): string {
  const { usage, help, options } = getCommand(command)
  return `Usage: halocksmith ${usage}\n${toSentence(help)}\n${formatOptions(options)}${formatOptions(STORE_OPTIONS)}`
}

const toSentence = (text: string): string => `${text[0]?.toUpperCase()}${text.slice(1)}.`

function formatOptions(specs: OptionSpecs): string {
  const listed = Object.entries(specs).filter(([, { help }]) => help !== undefined)
  if (listed.length === 0) return ''
  const getShortName = (name: string) => specs[name]?.aliases?.find((alias) => alias.length === 1)
  const indent = listed.some(([name]) => getShortName(name) !== undefined) ? '    ' : ''
  const rows = listed.map(([name, { valueName = '', help }]) => {
    const shortName = getShortName(name)
    return [`${shortName === undefined ? indent : `-${shortName}, `}--${name} ${valueName}`, help] as const
  })
  const width = Math.max(24, ...rows.map(([option]) => option.length))
  return rows.map(([option, help]) => `  ${option.padEnd(width)} ${help}\n`).join('')
}
