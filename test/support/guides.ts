import { read } from '../tidy/project-files.js'

/**
 * Returns the text from a heading of `docs/<page>.md` to the next heading.
 *
 * @throws Error unless the page has exactly one such heading
 */
export function getGuideSection(page: string, heading: string, readFile = read): string {
  const sections = readFile(`docs/${page}.md`).split(/^##+ /m)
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
  return replaceInExample(getGuideBlock(page, heading, 'js'), replacements, `the example under "${heading}" in docs/${page}.md`)
}

/** Returns the code block of a language with this index under a heading. @throws Error if it is missing */
export function getGuideBlock(page: string, heading: string, language: string, index = 0, readFile = read): string {
  const blocks = getGuideSection(page, heading, readFile).matchAll(/^```(\w+).*\n([\s\S]*?)^```/gm)
  const code = [...blocks].filter((block) => block[1] === language)[index]?.[2]
  if (code === undefined) throw new Error(`docs/${page}.md has no such ${language} block under "${heading}"`)
  return code
}

/** @throws Error if a string to replace is missing */
export function replaceInExample(example: string, replacements: Readonly<Record<string, string>>, where: string): string {
  return Object.entries(replacements).reduce((code, [from, to]) => {
    if (!code.includes(from)) throw new Error(`${where} does not contain ${from}`)
    return code.replace(from, () => to)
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
