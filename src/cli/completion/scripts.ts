/** Generates the bash, zsh and fish scripts that complete subcommands, options and lock names. */

import { UsageError } from '../args/usage.js'
import { COMMANDS, getCommandOptions } from '../commands.js'

/** This subcommand is not in `COMMANDS`, because it needs no store. */
export const COMPLETION_COMMAND = { usage: 'completion bash|zsh|fish', help: 'print a shell completion script' }

const SHELLS = ['bash', 'zsh', 'fish'] as const
const getCommandNames = (): string[] => [...Object.keys(COMMANDS), 'completion', 'help']
/** Returns the long flags that the help lists for a subcommand. */
const getFlags = (command: string): string[] =>
  Object.entries(getCommandOptions(command)).flatMap(([option, { help }]) => (help === undefined ? [] : [`--${option}`]))
/** Returns the valid arguments of `completion` and `help`. */
const getFixedArguments = (): Record<string, readonly string[]> => ({ completion: SHELLS, help: getCommandNames() })

/** @throws UsageError if the shell is not supported */
export function getCompletionScript(shell: string | undefined): string {
  switch (shell) {
    case 'bash':
      return createBashScript()
    case 'zsh':
      return createZshScript()
    case 'fish':
      return createFishScript()
    default:
      throw new UsageError(
        `completion requires a supported shell: halocksmith ${COMPLETION_COMMAND.usage.replaceAll('|', ', ').replace(', fish', ' or fish')}`,
      )
  }
}

/** bash inserts completions verbatim, so `halocksmith __names` prints them quoted. */
const createBashScript = (): string => `_halocksmith() {
  local word="\${COMP_WORDS[COMP_CWORD]}" command="\${COMP_WORDS[1]}" i words= name
  COMPREPLY=()
  for ((i = 2; i < COMP_CWORD; i++)); do
    [ "\${COMP_WORDS[i]}" = -- ] || continue
    # After --, a lock name may look like an option.
    if [ "$command" != run ]; then word=; break; fi
    # Complete the user's command and its arguments.
    if [ "$i" -eq $((COMP_CWORD - 1)) ]; then COMPREPLY=($(compgen -c -- "$word")); fi
    compopt -o default 2>/dev/null
    return
  done
  if [ "$COMP_CWORD" -eq 1 ]; then command=; words="${getCommandNames().join(' ')}"; fi
  case "$command $word" in
${Object.keys(COMMANDS)
  .map((name) => `    "${name} -"*) words="${getFlags(name).join(' ')}" ;;`)
  .join('\n')}
${Object.entries(getFixedArguments())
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

/** Works both as a file in `fpath`, where it is the function body, and with `eval`, where it also runs `compinit` if necessary. */
const createZshScript = (): string => `#compdef halocksmith
_halocksmith() {
  local end=\${words[(i)--]}
  local -a found
  if [[ $words[2] == run ]] && (( end < CURRENT )); then shift $end words; (( CURRENT -= end )); _normal; return; fi
  if (( CURRENT == 2 )); then compadd -- ${getCommandNames().join(' ')}; return; fi
  # After --, a lock name may look like an option.
  (( end < CURRENT )) || case "$words[2] $words[CURRENT]" in
${Object.keys(COMMANDS)
  .map((name) => `    "${name} -"*) compadd -- ${getFlags(name).join(' ')}; return ;;`)
  .join('\n')}
${Object.entries(getFixedArguments())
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

const createFishScript = (): string =>
  [
    `function __halocksmith_command
  set -l words (commandline -opc)
  set -e words[1..(contains -i -- -- $words)]
  complete -C (string join ' ' -- (string escape -- $words) (commandline -ct))
end
function __halocksmith_after_separator
  set -l words (commandline -opc)
  test "$words[2]" = run; and contains -- -- $words
end
function __halocksmith_names
  set -l word (commandline -ct | string replace -r '^["\\']' '' | string unescape)
  printf '%s\\0' (commandline -opc) "$word" | halocksmith __names fish 2>/dev/null
end
complete -c halocksmith -f
complete -c halocksmith -n __halocksmith_after_separator -xa '(__halocksmith_command)'
complete -c halocksmith -n 'not __fish_use_subcommand; and not __halocksmith_after_separator' -xa '(__halocksmith_names | string split0)'`,
    ...[...Object.entries(COMMANDS), ['completion', COMPLETION_COMMAND] as const].map(
      ([name, { help }]) => `complete -c halocksmith -n __fish_use_subcommand -a ${name} -d ${quoteForFish(help)}`,
    ),
    ...Object.entries(getFixedArguments()).map(
      ([name, words]) => `complete -c halocksmith -n "__fish_seen_subcommand_from ${name}" -a ${quoteForFish(words.join(' '))}`,
    ),
    ...Object.keys(COMMANDS).flatMap((name) =>
      Object.entries(getCommandOptions(name)).flatMap(([option, { help, type }]) =>
        help === undefined
          ? []
          : [
              `complete -c halocksmith -n "__fish_seen_subcommand_from ${name}" -l ${option}${type === 'string' ? ' -r' : ''} -d ${quoteForFish(help)}`,
            ],
      ),
    ),
  ].join('\n')

const quoteForFish = (text: string): string => `'${text.replaceAll("'", "\\'")}'`
