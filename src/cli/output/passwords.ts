/**
 * Hides the passwords of the command line in output. A URL may stand in the place of any argument, and messages of the library and of
 * Node.js repeat arguments too, so passwords are removed from the finished text.
 */

import { escapeControls } from '../../util/quote.js'

const STORE_SCHEME = /(?:redis|valkey|postgres|mysql|mariadb|mongodb)[\w+-]{0,20}:\/\//i
/** What precedes a password. A Redis URL may omit the colon. */
const BEFORE_PASSWORD = /:\/\/[^/:]*(?=:)|(?:redis|valkey)s?:\/(?=\/[^:]*$)/i
/** Lock names can resemble URLs, as `app://tenant:42/a@b` does. With an unknown scheme, only a well-formed URL counts. */
const WELL_FORMED_CREDENTIALS = /:\/\/[^/:]*:[^/]*@[^/:@]*(?::\d+)?(?:[/?,]|$)/
/** A parameter of a URL or a connection string, but not the end of a name such as `reset-password=1`. */
const PASSWORD_PARAMETER = /(?<=^|[?&;,=\s])(\w*(?:password\d?|passwd|passphrase|pwd)=).+/is
/** The drivers have too many secret parameters to list, such as `authMechanismProperties` or the JSON of `ssl`, so all count as secret. */
const FIRST_PARAMETER = /[?&;][^?&;=@]+=/

type Replacement = readonly [secret: string, mask: string]

let ownArguments: readonly string[] = []

/** Sets the arguments whose passwords this process must not print. */
export function protectArguments(args: readonly string[]): void {
  ownArguments = args
}

export const hasPassword = (argument: string): boolean => findPasswords(argument).length > 0

export function hidePasswords(text: string, args = ownArguments): string {
  // One password may contain another, and would no longer be found after that one is replaced.
  const longestFirst = args.flatMap(findPasswords).sort(([a], [b]) => b.length - a.length)
  let hidden = text
  for (const [secret, mask] of longestFirst) {
    for (const form of getPrintedForms(secret)) hidden = hidden.replaceAll(form, mask)
  }
  return hidden
}

/** Includes the delimiters, because a password such as `redis` also occurs in ordinary text. */
function findPasswords(argument: string): Replacement[] {
  const found: Replacement[] = []

  // A password that is not percent-encoded may contain any delimiter, so only the last `@` certainly ends it.
  const beforeHost = argument.slice(0, argument.lastIndexOf('@') + 1)
  const start = BEFORE_PASSWORD.exec(beforeHost)
  const isUrl = STORE_SCHEME.test(argument) || WELL_FORMED_CREDENTIALS.test(argument)
  const passwordIndex = start !== null && isUrl ? start.index + start[0].length : undefined
  if (passwordIndex !== undefined) found.push([beforeHost.slice(passwordIndex), `${argument[passwordIndex]}***@`])

  const queryIndex = STORE_SCHEME.test(argument) ? argument.search(FIRST_PARAMETER) : -1
  if (queryIndex !== -1) {
    // If an `@` follows, it belongs to a parameter, or else the apparent parameter belongs to the password.
    const isAmbiguous = passwordIndex !== undefined && queryIndex < beforeHost.length
    const secret = argument.slice(isAmbiguous ? Math.min(passwordIndex, queryIndex) : queryIndex)
    found.push([secret, `${secret[0]}***`])
  }

  const parameter = PASSWORD_PARAMETER.exec(argument)
  if (parameter !== null) found.push([parameter[0], `${parameter[1]}***`])
  return found
}

/** A message may quote an argument, and `doctor --json` quotes that message again. */
function getPrintedForms(secret: string): string[] {
  const escapeJson = (text: string) => JSON.stringify(text).slice(1, -1)
  const quoted = escapeJson(secret)
  return [escapeJson(quoted), quoted, secret].flatMap((form) => [escapeControls(form), form])
}
