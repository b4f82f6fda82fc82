/**
 * Builds the sidebar from the manual's index, docs/README.md. A second-level heading starts a group. A list item that begins with a link
 * is an entry, and an indented one belongs to the entry above it.
 *
 * @param {string} index
 */
export function parseSidebar(index) {
  const [, ...sections] = index.split(/^## /m)
  return sections.map((section) => {
    const items = []
    for (const [, indent, text, target] of section.matchAll(/^( *)- \[(.+?)\]\((.+?)\)/gm)) {
      const entry = { text, link: new URL(target, 'file:///docs/').pathname.replace(/\.md$/, '') }
      if (indent === '') items.push(entry)
      else addChild(items.at(-1), entry)
    }
    return { text: section.split('\n')[0], items }
  })
}

/** VitePress expands a collapsed entry while one of its pages is open. */
function addChild(parent, entry) {
  parent.collapsed = true
  parent.items = [...(parent.items ?? []), entry]
}
