/** Makes the scripts by which shells complete commands, options and names of locks. */

import { UsageError } from '../args/usage.js'
import { COMMANDS, getCommandOptions } from '../commands.js'

/** This command is not in `COMMANDS`, because it needs no locks. */
export const COMPLETION_COMMAND = { usage: 'completion bash|zsh|fish', help: 'print completions for a shell' }

const SHELLS = ['bash', 'zsh', 'fish'] as const
const commands = (): string[] => [...Object.keys(COMMANDS), 'completion', 'help']
/** The options that help lists, as people type them. */
const optionsFor = (command: string): string[] =>
  Object.entries(getCommandOptions(command)).flatMap(([option, { help }]) => (help === undefined ? [] : [`--${option}`]))
/** The words that may follow `completion` and `help`. */
const WORDS = (): Record<string, readonly string[]> => ({ completion: SHELLS, help: commands() })

/** @throws UsageError there is no such shell */
export function getCompletionScript(shell: string | undefined): string {
  switch (shell) {
    case 'bash':
      return bash()
    case 'zsh':
      return zsh()
    case 'fish':
      return fish()
    default:
      throw new UsageError(
        `completion needs a shell: halocksmith ${COMPLETION_COMMAND.usage.replaceAll('|', ', ').replace(', fish', ' or fish')}`,
      )
  }
}

/** `halocksmith __names` has quoted the names already, because bash inserts them as they are. */
const bash = (): string => `_halocksmith() {
  local word="\${COMP_WORDS[COMP_CWORD]}" command="\${COMP_WORDS[1]}" i words= name
  COMPREPLY=()
  for ((i = 2; i < COMP_CWORD; i++)); do
    [ "\${COMP_WORDS[i]}" = -- ] || continue
    # A name may look like an option there.
    if [ "$command" != run ]; then word=; break; fi
    # Another command, with arguments of its own.
    if [ "$i" -eq $((COMP_CWORD - 1)) ]; then COMPREPLY=($(compgen -c -- "$word")); fi
    compopt -o default 2>/dev/null
    return
  done
  if [ "$COMP_CWORD" -eq 1 ]; then command=; words="${commands().join(' ')}"; fi
  case "$command $word" in
${Object.keys(COMMANDS)
  .map((name) => `    "${name} -"*) words="${optionsFor(name).join(' ')}" ;;`)
  .join('\n')}
${Object.entries(WORDS())
  .map(([name, words]) => `    "${name} "*) words="${words.join(' ')}" ;;`)
  .join('\n')}
  esac
  if [ -n "$words" ]; then COMPREPLY=($(compgen -W "$words" -- "$word")); return; fi
  [ -n "$command" ] || return
  while IFS= read -r name; do COMPREPLY+=("$name"); done < <(
    printf '%s\\0' "$COMP_WORDBREAKS" "\${COMP_LINE:0:COMP_POINT}" | halocksmith __names bash 2>/dev/null
  )
}
complete -F _halocksmith halocksmith`

/**
 * As a file in zsh's `fpath`, this text is the function itself. With `eval`, it defines the function, and turns completions on if they are
 * off.
 */
const zsh = (): string => `#compdef halocksmith
_halocksmith() {
  local end=\${words[(i)--]}
  local -a found
  if [[ $words[2] == run ]] && (( end < CURRENT )); then shift $end words; (( CURRENT -= end )); _normal; return; fi
  if (( CURRENT == 2 )); then compadd -- ${commands().join(' ')}; return; fi
  # Behind -- a name may look like an option.
  (( end < CURRENT )) || case "$words[2] $words[CURRENT]" in
${Object.keys(COMMANDS)
  .map((name) => `    "${name} -"*) compadd -- ${optionsFor(name).join(' ')}; return ;;`)
  .join('\n')}
${Object.entries(WORDS())
  .map(([name, words]) => `    "${name} "*) compadd -- ${words.join(' ')}; return ;;`)
  .join('\n')}
  esac
  found=(\${(0)"$(printf '%s\\0' "\${(@Q)words[1,CURRENT-1]}" "\${(Q)PREFIX}" | halocksmith __names zsh 2>/dev/null)"})
  compadd -a found
}
if [[ $funcstack[1] == _halocksmith ]]; then
  _halocksmith "$@"
else
  (( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i }
  compdef _halocksmith halocksmith
fi`

const fish = (): string =>
  [
    `function __halocksmith_command
  set -l words (commandline -opc)
  set -e words[1..(contains -i -- -- $words)]
  complete -C (string join ' ' -- (string escape -- $words) (commandline -ct))
end
function __halocksmith_is_behind
  set -l words (commandline -opc)
  test "$words[2]" = run; and contains -- -- $words
end
function __halocksmith_names
  set -l word (commandline -ct | string replace -r '^["\\']' '' | string unescape)
  printf '%s\\0' (commandline -opc) "$word" | halocksmith __names fish 2>/dev/null
end
complete -c halocksmith -f
complete -c halocksmith -n __halocksmith_is_behind -xa '(__halocksmith_command)'
complete -c halocksmith -n 'not __fish_use_subcommand; and not __halocksmith_is_behind' -xa '(__halocksmith_names | string split0)'`,
    ...[...Object.entries(COMMANDS), ['completion', COMPLETION_COMMAND] as const].map(
      ([name, { help }]) => `complete -c halocksmith -n __fish_use_subcommand -a ${name} -d ${quoted(help)}`,
    ),
    ...Object.entries(WORDS()).map(
      ([name, words]) => `complete -c halocksmith -n "__fish_seen_subcommand_from ${name}" -a ${quoted(words.join(' '))}`,
    ),
    ...Object.keys(COMMANDS).flatMap((name) =>
      Object.entries(getCommandOptions(name)).flatMap(([option, { help, type }]) =>
        help === undefined
          ? []
          : [
              `complete -c halocksmith -n "__fish_seen_subcommand_from ${name}" -l ${option}${type === 'string' ? ' -r' : ''} -d ${quoted(help)}`,
            ],
      ),
    ),
  ].join('\n')

const quoted = (text: string): string => `'${text.replaceAll("'", "\\'")}'`
