/** Quotes strings so that a shell reads each as one word without expansions, and splits a bash command line into words. */

import { hasControls, quoteAnsiC } from '../../util/quote.js'

/** A bash command line up to the cursor. `COMP_WORDS` is unsuitable, because it keeps quotes and splits at colons. */
export interface BashLine {
  /** The unquoted words. The last one is being typed. */
  readonly words: readonly string[]
  /** The quote that is open at the cursor, if any. */
  readonly quote: '"' | "'" | ''
  /** The length of the part of the last word that bash keeps. It replaces only the part after the last word break, such as a colon. */
  readonly keptLength: number
}

/** Returns undefined if the last word contains an expansion, such as a variable. @param breaks the value of `COMP_WORDBREAKS` */
export function parseBashLine(text: string, breaks: string): BashLine | undefined {
  const words: string[] = []
  const initial = { word: undefined as string | undefined, quote: '' as BashLine['quote'], keptLength: 0, isLiteral: true }
  let state = initial
  const append = (characters: string) => {
    state = { ...state, word: (state.word ?? '') + characters }
  }
  for (let i = 0; i < text.length; i++) {
    const character = text[i] as string
    const { word, quote } = state
    if (quote === '' && /\s/.test(character)) {
      if (word !== undefined) words.push(word)
      state = initial
    } else if (character === quote) state = { ...state, quote: '' }
    else if (quote === '' && (character === '"' || character === "'")) state = { ...state, word: word ?? '', quote: character }
    else if (character === '\\' && quote !== "'") append(text[++i] ?? '')
    else {
      append(character)
      if (quote === '' && breaks.includes(character)) state = { ...state, keptLength: state.word?.length ?? 0 }
      if (quote !== "'" && /[$`]/.test(character)) state = { ...state, isLiteral: false }
    }
  }
  const { word = '', quote, keptLength, isLiteral } = state
  return isLiteral ? { words: [...words, word], quote, keptLength: quote === '' ? keptLength : 0 } : undefined
}

/** Returns the string that bash must insert to complete `name`. */
export function toBashCompletion(name: string, { quote, keptLength }: BashLine): string {
  const rest = name.slice(keptLength)
  if (quote === "'") return rest.replaceAll("'", "'\\''")
  if (quote === '"') return rest.replace(/["$`\\]/g, '\\$&')
  return hasControls(rest) ? quoteAnsiC(rest) : rest.replace(/[^\p{L}\p{M}\p{N}@%+=:,./_-]/gu, '\\$&')
}
