import { posix } from 'node:path'
import { read } from './project-files.js'

/** Converts a heading to its anchor: lowercase words joined by hyphens. */
const toAnchor = (heading: string): string =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, '')
    .trim()
    .replaceAll(' ', '-')

/** Returns the anchors of a page's headings. As on GitHub, a repeated one gets a number. */
export function getAnchors(text: string): string[] {
  const anchors = [...text.replace(/^```[\s\S]*?^```/gm, '').matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => toAnchor(heading))
  return anchors.map((anchor, index) => {
    const repeats = anchors.slice(0, index).filter((earlier) => earlier === anchor).length
    return repeats === 0 ? anchor : `${anchor}-${repeats}`
  })
}

/** Returns the dead links of a page. External links are not checked. */
export function findDeadLinks(page: string, text: string, exists: (path: string) => boolean): string[] {
  const links = [...text.replace(/^```[\s\S]*?^```/gm, '').matchAll(/\]\(([^)\s]+)\)/g)].map(([, target = '']) => target)
  return links.filter((target) => {
    if (/^[a-z]+:/.test(target)) return false
    const [path = '', anchor] = target.split('#')
    const file = path === '' ? page : posix.join(posix.dirname(page), path)
    if (!exists(file)) return true
    return anchor !== undefined && !getAnchors(path === '' ? text : read(file)).includes(anchor)
  })
}
