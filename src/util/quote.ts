/** Escapes untrusted strings for terminals and shells. */

import { hasPosixProcesses, type Platform } from './platform.js'

/** Control characters, bidirectional formatting characters and invisible characters. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: matching them is the purpose
const UNSAFE_CHARACTERS = /[\u0000-\u001f\u007f-\u009f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g
/** zsh expands a word that starts with `=`. */
const SAFE_WORD = /^(?!=)[\w@%+=:,./-]+$/

/** Escapes an untrusted string, such as a lock name. Its control characters could move the cursor or recolor the screen. */
export function escapeControls(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`)
}

export const hasControls = (text: string): boolean => escapeControls(text) !== text

/** Quotes a string for bash and zsh, or for the shells of Windows. Without control characters, the result is valid in any POSIX shell. */
export function quoteShellWord(text: string, platform: Platform = process.platform): string {
  if (!hasPosixProcesses(platform)) return quoteForWindows(text)
  if (SAFE_WORD.test(text)) return text
  return hasControls(text) ? quoteAnsiC(text) : `'${text.replaceAll("'", "'\\''")}'`
}

/** cmd.exe and PowerShell have only double quotes in common. Text that one of them would interpret there is left for the user to type. */
function quoteForWindows(text: string): string {
  if (/^[\w+:./\\-]+$/.test(text)) return text
  return /["“”„$`%!]|\\$/.test(text) || hasControls(text) ? '"…"' : `"${text}"`
}

/** Uses ANSI-C quoting, in which bash and zsh understand the escapes of {@link escapeControls}. */
export const quoteAnsiC = (text: string): string => `$'${escapeControls(text.replace(/[\\']/g, '\\$&'))}'`
