import { read } from '../tidy/project-files.js'

/**
 * Returns the first JavaScript example under a second-level heading of `docs/<page>.md`, with replacements.
 *
 * @throws Error if the example or a string to replace is missing
 */
export function getGuideExample(page: string, heading: string, replacements: Readonly<Record<string, string>> = {}): string {
  const sections = read(`docs/${page}.md`).split(/^## /m)
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const example = /^```js.*\n([\s\S]*?)^```/m.exec(section)?.[1]
  if (example === undefined) throw new Error(`docs/${page}.md has no example under "${heading}"`)
  return Object.entries(replacements).reduce((code, [from, to]) => {
    if (!code.includes(from)) throw new Error(`the example under "${heading}" in docs/${page}.md does not contain ${from}`)
    return code.replace(from, to)
  }, example)
}
