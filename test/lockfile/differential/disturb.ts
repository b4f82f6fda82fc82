/** What other programs do to a directory: clean-ups, backups, restores and deployments. Knows no name that a library uses. */

import fs from 'node:fs'
import { dirname, join } from 'node:path'
import type { Dice } from '../../simulation/world/dice.js'

/** Each library has a root with these directories, and each of those has one lock. */
export const DIRECTORIES = ['a', 'b'] as const

const list = (dir: string): string[] => fs.readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort()
const remove = (path: string): void => fs.rmSync(path, { recursive: true, force: true })
const listFiles = (path: string): string[] =>
  fs.statSync(path).isFile() ? [path] : fs.readdirSync(path).flatMap((name) => listFiles(join(path, name)))

/** Merges directories and overwrites files, as `cp -R` does. Without `seconds`, it preserves the times. */
function copy(from: string, to: string, seconds?: number): void {
  const stats = fs.statSync(from)
  if (stats.isFile()) fs.copyFileSync(from, to)
  else {
    const isNew = fs.mkdirSync(to, { recursive: true }) !== undefined
    for (const name of fs.readdirSync(from)) copy(join(from, name), join(to, name), seconds)
    if (!isNew && seconds !== undefined) return
  }
  fs.chmodSync(to, stats.mode)
  // Half a microsecond, because Node.js truncates the time.
  fs.utimesSync(to, seconds ?? stats.atimeMs / 1_000 + 5e-7, seconds ?? stats.mtimeMs / 1_000 + 5e-7)
}

function damage(path: string, seconds: number, change: (text: string) => string): void {
  for (const file of listFiles(path)) {
    fs.writeFileSync(file, change(fs.readFileSync(file, 'utf8')))
    fs.utimesSync(file, 0, seconds)
  }
}

const CHANGES: Record<string, (from: string, to: string, seconds: number) => void> = {
  'delete FROM': remove,
  'delete the files of FROM': (from) => listFiles(from).forEach(remove),
  'truncate the files of FROM': (from, _, seconds) => damage(from, seconds, (text) => text.slice(0, 20)),
  'zero the files of FROM': (from, _, seconds) => damage(from, seconds, (text) => '\0'.repeat(text.length)),
  'copy FROM to TO': copy,
  'copy FROM to TO with its times': (from, to) => copy(from, to),
  'rename FROM to TO'(from, to) {
    remove(to)
    fs.renameSync(from, to)
  },
}

/** Changes a random entry of the first root, and the same entry of the other root if it has one. Returns a description. */
export function disturb(dice: Dice, roots: readonly [string, string], nowMs: number): string {
  const entry = dice.pick(list(roots[0]))
  const [name, change] = dice.pick(Object.entries(CHANGES))
  const isBeside = entry.includes('/') && dice.chance(0.3)
  const target = isBeside ? `${entry}~` : DIRECTORIES.find((dir) => dir !== entry[0]) + entry.slice(1)
  for (const root of roots) {
    if (!fs.existsSync(join(root, entry))) continue
    if (name.includes('TO')) fs.mkdirSync(dirname(join(root, target)), { recursive: true })
    change(join(root, entry), join(root, target), nowMs / 1_000)
    for (const dir of DIRECTORIES) fs.mkdirSync(join(root, dir), { recursive: true })
  }
  return name.replace('FROM', entry).replace('TO', target)
}
