import { read } from '../tidy/project-files.js'

const recipes = new Map(
  [...read('docs/recipes.md').matchAll(/^## (.*)\n[\s\S]*?^```js.*\n([\s\S]*?)^```/gm)].map(([, title, code]) => [title, code as string]),
)

/** Returns the code of a recipe in docs/recipes.md, with replacements. @throws Error if the recipe or a string to replace is missing */
export function getRecipeCode(title: string, replacements: Readonly<Record<string, string>> = {}): string {
  const program = recipes.get(title)
  if (program === undefined) throw new Error(`there is no recipe "${title}"`)
  return Object.entries(replacements).reduce((code, [from, to]) => {
    if (!code.includes(from)) throw new Error(`the recipe "${title}" does not contain ${from}`)
    return code.replace(from, to)
  }, program)
}
