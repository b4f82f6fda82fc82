/** The texts of `--help`, made from the list of commands. */

import { COMMANDS } from './commands.js'
import { COMPLETION, scriptFor } from './completion.js'
import { SERVER, type Specs } from './options.js'
import { nearest, UsageError } from './usage.js'

const EXAMPLES = `  halocksmith run backup -- ./backup.sh                    # one at a time
  halocksmith run --every 24h report -- ./report.sh        # once every night
  halocksmith ls                                           # who holds what`

/** @throws UsageError there is no such command */
export function help(command?: string): string {
  if (command === 'completion') return `Usage: halocksmith ${COMPLETION.usage}\n${sentence(COMPLETION.help)}\n\n${SET_UP}`
  // `help` and `version` have no help of their own, so they show the list of commands.
  if (command !== undefined && !command.startsWith('-') && !['help', 'version'].includes(command)) return helpOf(command)
  const commands = [...Object.values(COMMANDS), COMPLETION].map(({ usage, help }) => `  ${usage.padEnd(32)} ${help}`)
  return `${EXAMPLES}

Commands (halocksmith COMMAND --help has the options of each):
${commands.join('\n')}

${servers()}Without these it is HALOCKSMITH_URL, REDIS_URL or localhost:6379.`
}

/** @throws UsageError there is no such shell */
export const completion = (shell: string | undefined): string =>
  shell === '--help' || shell === '-h' ? help('completion') : scriptFor(shell)

const SET_UP = `  eval "$(halocksmith completion bash)"                    # in ~/.bashrc
  eval "$(halocksmith completion zsh)"                     # in ~/.zshrc
  halocksmith completion fish | source                     # in config.fish`

function helpOf(command: string): string {
  const found = Object.hasOwn(COMMANDS, command) ? COMMANDS[command] : undefined
  if (found !== undefined) return `Usage: halocksmith ${found.usage}\n${sentence(found.help)}\n\n${list(found.options)}${servers()}`
  const meant = nearest(command, Object.keys(COMMANDS))
  throw new UsageError(
    `there is no command ${command}: ${meant === undefined ? 'halocksmith --help lists them' : `did you mean ${meant}?`}`,
  )
}

const sentence = (text: string): string => `${text[0]?.toUpperCase()}${text.slice(1)}.`
const servers = (): string => `Where the locks are:\n${list(SERVER).trimEnd()}\n`

function list(specs: Specs): string {
  const listed = Object.entries(specs).filter(([, { help }]) => help !== undefined)
  if (listed.length === 0) return ''
  const letterOf = (name: string) => specs[name]?.also?.find((other) => other.length === 1)
  const indent = listed.some(([name]) => letterOf(name) !== undefined) ? '    ' : ''
  const rows = listed.map(([name, { value = '', help }]) => {
    const letter = letterOf(name)
    return [`${letter === undefined ? indent : `-${letter}, `}--${name} ${value}`, help] as const
  })
  const width = Math.max(24, ...rows.map(([option]) => option.length))
  return `${rows.map(([option, help]) => `  ${option.padEnd(width)} ${help}\n`).join('')}\n`
}
