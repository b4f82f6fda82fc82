/** The texts of `--help`, made from the list of commands. */

import { type OptionSpecs, STORE_OPTIONS } from '../args/options.js'
import { findClosestMatch, UsageError } from '../args/usage.js'
import { COMMANDS } from '../commands.js'
import { COMPLETION_COMMAND, getCompletionScript } from '../completion/scripts.js'

const EXAMPLES = `  halocksmith run backup -- ./backup.sh                    # one at a time
  halocksmith run --every 24h report -- ./report.sh        # once every night
  halocksmith ls                                           # who holds what`

/** @throws UsageError there is no such command */
export function formatHelp(command?: string): string {
  if (command === 'completion') return `Usage: halocksmith ${COMPLETION_COMMAND.usage}\n${sentence(COMPLETION_COMMAND.help)}\n\n${SET_UP}`
  // `help` and `version` have no help of their own, so they show the list of commands.
  if (command !== undefined && !command.startsWith('-') && !['help', 'version'].includes(command)) return helpOf(command)
  const commands = [...Object.values(COMMANDS), COMPLETION_COMMAND].map(({ usage, help }) => `  ${usage.padEnd(32)} ${help}`)
  return `${EXAMPLES}

Commands (halocksmith COMMAND --help has the options of each):
${commands.join('\n')}

${servers()}Without these it is HALOCKSMITH_URL, REDIS_URL or localhost:6379.`
}

/** @throws UsageError there is no such shell */
export const getCompletionOutput = (shell: string | undefined): string =>
  shell === '--help' || shell === '-h' ? formatHelp('completion') : getCompletionScript(shell)

const SET_UP = `  eval "$(halocksmith completion bash)"                    # in ~/.bashrc
  eval "$(halocksmith completion zsh)"                     # in ~/.zshrc
  halocksmith completion fish | source                     # in config.fish`

function helpOf(command: string): string {
  const found = Object.hasOwn(COMMANDS, command) ? COMMANDS[command] : undefined
  if (found !== undefined) return `Usage: halocksmith ${found.usage}\n${sentence(found.help)}\n\n${list(found.options)}${servers()}`
  const meant = findClosestMatch(command, Object.keys(COMMANDS))
  throw new UsageError(
    `there is no command ${command}: ${meant === undefined ? 'halocksmith --help lists them' : `did you mean ${meant}?`}`,
  )
}

const sentence = (text: string): string => `${text[0]?.toUpperCase()}${text.slice(1)}.`
const servers = (): string => `Where the locks are:\n${list(STORE_OPTIONS).trimEnd()}\n`

function list(specs: OptionSpecs): string {
  const listed = Object.entries(specs).filter(([, { help }]) => help !== undefined)
  if (listed.length === 0) return ''
  const letterOf = (name: string) => specs[name]?.aliases?.find((other) => other.length === 1)
  const indent = listed.some(([name]) => letterOf(name) !== undefined) ? '    ' : ''
  const rows = listed.map(([name, { valueName: value = '', help }]) => {
    const letter = letterOf(name)
    return [`${letter === undefined ? indent : `-${letter}, `}--${name} ${value}`, help] as const
  })
  const width = Math.max(24, ...rows.map(([option]) => option.length))
  return `${rows.map(([option, help]) => `  ${option.padEnd(width)} ${help}\n`).join('')}\n`
}
