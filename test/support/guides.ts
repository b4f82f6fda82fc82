import { read } from '../tidy/project-files.js'

/**
 * Returns the text from a heading of `docs/<page>.md` to the next heading.
 *
 * @throws Error unless the page has exactly one such heading
 */
export function getGuideSection(page: string, heading: string): string {
  const sections = read(`docs/${page}.md`).split(/^##+ /m)
  const [section, duplicate] = sections.filter((text) => text.startsWith(`${heading}\n`))
  if (section === undefined || duplicate !== undefined) throw new Error(`docs/${page}.md must have exactly one heading "${heading}"`)
  return section
}

/**
 * Returns the first JavaScript example under a heading of `docs/<page>.md`, with replacements.
 *
 * @throws Error if the example or a string to replace is missing
 */
export function getGuideExample(page: string, heading: string, replacements: Readonly<Record<string, string>> = {}): string {
  const example = /^```js.*\n([\s\S]*?)^```/m.exec(getGuideSection(page, heading))?.[1]
  if (example === undefined) throw new Error(`docs/${page}.md has no example under "${heading}"`)
  return Object.entries(replacements).reduce((code, [from, to]) => {
    if (!code.includes(from)) throw new Error(`the example under "${heading}" in docs/${page}.md does not contain ${from}`)
    return code.replace(from, to)
  }, example)
}

const AsyncFunction = (async () => {}).constructor as FunctionConstructor

/**
 * Runs one alternative of the example under a heading that has a paragraph `// Wrong` and a paragraph `// Right`.
 *
 * @param scope the variables that the example uses without defining them
 */
export function runGuideAlternative(page: string, heading: string, alternative: 'Wrong' | 'Right', scope: object): Promise<void> {
  const example = /^```js\n((?:(?!```)[\s\S])*\/\/ Wrong[\s\S]*?)^```/m.exec(getGuideSection(page, heading))?.[1]
  if (example === undefined) throw new Error(`docs/${page}.md has no wrong example under "${heading}"`)
  const other = RegExp(`^( *)// ${alternative === 'Wrong' ? 'Right' : 'Wrong'}.*\n(\\1.+\n)+`, 'm')
  return new AsyncFunction(...Object.keys(scope), example.replace(other, ''))(...Object.values(scope))
}
