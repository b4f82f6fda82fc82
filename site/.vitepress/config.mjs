import { readFileSync } from 'node:fs'
import { slug } from 'github-slugger'
import { defineConfig } from 'vitepress'
import { parseSidebar } from './sidebar.mjs'

const read = (file) => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8')
const { name, description, version } = JSON.parse(read('package.json'))

/** The pages are written for GitHub, so nothing in them is syntax of VitePress or Vue. */
const markdown = {
  anchor: { slugify: slug },
  attrs: { disable: true },
  html: false,
  languageAlias: { crontab: 'shellscript' },
  config(md) {
    // A lock name such as user:id:7 is not an emoji.
    md.disable('emoji')
    md.core.ruler.push('github', ({ tokens }) => {
      for (const token of tokens.flatMap(({ children }) => children ?? [])) {
        if (token.type === 'link_open') token.attrSet('href', token.attrGet('href').replace(/^([\w./]*)README\.md/, '$1index.md'))
        if (token.type === 'code_inline') token.attrSet('v-pre', '')
      }
    })
  },
}

const search = {
  detailedView: true,
  // The index only repeats what the pages are about, and would rank above them.
  _render: (source, env, md) => (env.relativePath === 'docs/index.md' ? '' : md.render(source, env)),
  miniSearch: {
    searchOptions: {
      // With the default `b` of 0.7, a short passing mention ranks above a section that is long because of its example.
      bm25: { k: 1.2, b: 0.2, d: 0.5 },
      // A heading, such as an error code, still ranks above a long section that repeats its words.
      boost: { title: 8, text: 2, titles: 1 },
      // VitePress sends this function to the browser as text, so it cannot use variables of this file.
      boostDocument: (id) => (id.includes('/CHANGELOG') ? 0.3 : 1),
    },
  },
}

export default defineConfig({
  title: name,
  description,
  // The site has no icon. Without this, browsers request one from the host's root.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  srcDir: 'pages',
  // main.mjs checks the links, with their anchors.
  ignoreDeadLinks: true,
  markdown,
  // Keeps the diagrams as files, which a reader can open on their own.
  vite: { build: { assetsInlineLimit: 0 } },
  themeConfig: {
    nav: [
      { text: 'Manual', link: '/docs/' },
      { text: 'API', link: '/docs/api' },
      { text: version, link: '/CHANGELOG' },
    ],
    sidebar: parseSidebar(read('docs/README.md')),
    outline: [2, 3],
    search: { provider: 'local', options: search },
  },
})
