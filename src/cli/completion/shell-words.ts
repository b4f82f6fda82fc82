/**
 * Writes texts as words of a shell: whatever is in them, they stay one word, and nothing in them is run. Also reads the words of a line in
 * bash.
 */

import { escapeControls } from '../output/table.js'

const HARMLESS = /^[\w@%+=:,./-]+$/

/** Quotes a text for bash and zsh. If it has no control characters, every shell reads it. */
export function quoteShellWord(text: string): string {
  if (HARMLESS.test(text)) return text
  return hasControls(text) ? escaped(text) : `'${text.replaceAll("'", "'\\''")}'`
}

/** The same for the name of a lock. One that begins with a dash would be taken for an option. */
export const quoteLockName = (name: string): string => (name.startsWith('-') ? `-- ${quoteShellWord(name)}` : quoteShellWord(name))

/** A line of bash up to the cursor. We read it ourselves, because bash gives its words with their quotes, and cut at colons. */
export interface BashLine {
  /** The words without their quotes. The last one is being typed. */
  readonly words: readonly string[]
  /** The quote that is open at the cursor. Empty: there is none. */
  readonly quote: '"' | "'" | ''
  /** How many characters of the last word stay. If it has a colon, for example, bash replaces only what stands behind that. */
  readonly keptLength: number
}

/**
 * @param breaks the variable `COMP_WORDBREAKS`
 * @returns undefined if the last word is more than a text, for example a variable
 */
export function parseBashLine(text: string, breaks: string): BashLine | undefined {
  const words: string[] = []
  const none = { word: undefined as string | undefined, quote: '' as BashLine['quote'], keptLength: 0, isText: true }
  let last = none
  const add = (more: string) => {
    last = { ...last, word: (last.word ?? '') + more }
  }
  for (let i = 0; i < text.length; i++) {
    const character = text[i] as string
    const { word, quote } = last
    if (quote === '' && /\s/.test(character)) {
      if (word !== undefined) words.push(word)
      last = none
    } else if (character === quote) last = { ...last, quote: '' }
    else if (quote === '' && (character === '"' || character === "'")) last = { ...last, word: word ?? '', quote: character }
    else if (character === '\\' && quote !== "'") add(text[++i] ?? '')
    else {
      add(character)
      if (quote === '' && breaks.includes(character)) last = { ...last, keptLength: last.word?.length ?? 0 }
      if (quote !== "'" && /[$`]/.test(character)) last = { ...last, isText: false }
    }
  }
  const { word = '', quote, keptLength, isText } = last
  return isText ? { words: [...words, word], quote, keptLength: quote === '' ? keptLength : 0 } : undefined
}

/** What bash has to insert for a name. */
export function toBashCompletion(name: string, { quote, keptLength }: BashLine): string {
  const rest = name.slice(keptLength)
  if (quote === "'") return rest.replaceAll("'", "'\\''")
  if (quote === '"') return rest.replace(/["$`\\]/g, '\\$&')
  return hasControls(rest) ? escaped(rest) : rest.replace(/[^\p{L}\p{M}\p{N}@%+=:,./_-]/gu, '\\$&')
}

const hasControls = (text: string): boolean => escapeControls(text) !== text
/** The form in which `plain` shows control characters is one that bash and zsh read, too. */
const escaped = (text: string): string => `$'${escapeControls(text.replace(/[\\']/g, '\\$&'))}'`
