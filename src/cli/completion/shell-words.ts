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

/** The word that is being parsed. */
interface WordState extends Omit<BashLine, 'words'> {
  /** Undefined between words. A pair of quotes makes an empty word. */
  readonly word: string | undefined
  /** False if the word contains an expansion. */
  readonly isLiteral: boolean
}

const BETWEEN_WORDS: WordState = { word: undefined, quote: '', keptLength: 0, isLiteral: true }

/** Returns undefined if the last word contains an expansion, such as a variable. @param breaks the value of `COMP_WORDBREAKS` */
export function parseBashLine(text: string, breaks: string): BashLine | undefined {
  const words: string[] = []
  let state = BETWEEN_WORDS
  for (let i = 0; i < text.length; i++) {
    const character = text[i] as string
    const endsWord = state.quote === '' && /\s/.test(character)
    const escapesNext = character === '\\' && state.quote !== "'"
    if (endsWord) {
      if (state.word !== undefined) words.push(state.word)
      state = BETWEEN_WORDS
    } else if (escapesNext) {
      const escaped = text[++i] ?? ''
      state = { ...state, word: (state.word ?? '') + escaped }
    } else {
      state = readCharacter(state, character, breaks)
    }
  }

  const { word = '', quote, keptLength, isLiteral } = state
  if (!isLiteral) return undefined
  return { words: [...words, word], quote, keptLength: quote === '' ? keptLength : 0 }
}

/** Returns the state after an unescaped character of a word. */
function readCharacter(state: WordState, character: string, breaks: string): WordState {
  const { word = '', quote } = state
  const closesQuote = character === quote
  if (closesQuote) return { ...state, quote: '' }

  const opensQuote = quote === '' && (character === '"' || character === "'")
  if (opensQuote) return { ...state, word, quote: character }

  const isWordBreak = quote === '' && breaks.includes(character)
  const startsExpansion = quote !== "'" && /[$`]/.test(character)
  return {
    word: word + character,
    quote,
    keptLength: isWordBreak ? word.length + 1 : state.keptLength,
    isLiteral: state.isLiteral && !startsExpansion,
  }
}

/** Returns the string that bash must insert to complete `name`. */
export function toBashCompletion(name: string, { quote, keptLength }: BashLine): string {
  const rest = name.slice(keptLength)
  if (quote === "'") return rest.replaceAll("'", "'\\''")
  if (quote === '"') return rest.replace(/["$`\\]/g, '\\$&')
  return hasControls(rest) ? quoteAnsiC(rest) : rest.replace(/[^\p{L}\p{M}\p{N}@%+=:,./_-]/gu, '\\$&')
}
