/**
 * Builds the sidebar from the manual's index, docs/README.md. A second-level heading starts a group. A list item that begins with a link
 * is an entry, and an indented one belongs to the entry above it.
 *
 * Only the first group starts expanded, so that all groups fit on a screen. VitePress also expands the group of the current page.
 *
 * @param {string} index
 */
export function parseSidebar(index) {
  const [, ...sections] = index.split(/^## /m)
  return sections.map((section, position) => {
    const items = []
    for (const [, indent, text, target] of section.matchAll(/^( *)- \[(.+?)\]\((.+?)\)/gm)) {
      const entry = { text, link: new URL(target, 'file:///docs/').pathname.replace(/\.md$/, '') }
      if (indent === '') items.push(entry)
      else (items.at(-1).items ??= []).push(entry)
    }
    return { text: section.split('\n')[0], items, collapsed: position > 0 }
  })
}
