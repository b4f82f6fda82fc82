/**
 * The command gets all open files that this process was given, such as those that a shell makes for `<(command)`. By default, Node.js would
 * not pass them on.
 */

import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

type Files = ('inherit' | 'ignore' | number)[]
const inherited: Files = ['inherit', 'inherit', 'inherit']

/** Notes these files. Call this first, while only they and those of Node.js are open. */
export function noteInheritedFiles(): void {
  if (process.platform !== 'linux') return
  const files = readdirSync('/proc/self/fd').flatMap(openFile)
  // Files of Node.js are `/dev/null`, files without a name, and pipes of which it has both ends.
  const isNodes = ({ number, target }: OpenFile): boolean =>
    target === '/dev/null' ||
    target.startsWith('anon_inode:') ||
    (target.startsWith('pipe:') && files.some((other) => other.target === target && isWritten(other.number) !== isWritten(number)))
  for (const file of files) {
    if (file.number <= 2 || isNodes(file)) continue
    while (inherited.length < file.number) inherited.push('ignore')
    inherited[file.number] = file.number
  }
}

interface OpenFile {
  readonly number: number
  readonly target: string
}

/** Empty: this was the list itself, which is closed by now. */
function openFile(name: string): OpenFile[] {
  try {
    return [{ number: Number(name), target: readlinkSync(`/proc/self/fd/${name}`) }]
  } catch {
    return []
  }
}

function isWritten(number: number): boolean {
  const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${number}`, 'utf8'))?.[1] ?? '0'
  return (Number.parseInt(flags, 8) & 3) !== 0
}

export const inheritedFiles = (): Files => inherited
