/**
 * The command gets all open files that this process was given, such as those that a shell makes for `<(command)`. By default, Node.js would
 * not pass them on.
 */

import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

type StdioConfig = ('inherit' | 'ignore' | number)[]
const inherited: StdioConfig = ['inherit', 'inherit', 'inherit']

/** Notes these files. Call this first, while only they and those of Node.js are open. */
export function recordInheritedFiles(): void {
  if (process.platform !== 'linux') return
  const files = readdirSync('/proc/self/fd').flatMap(openFile)
  // Files of Node.js are `/dev/null`, files without a name, and pipes of which it has both ends.
  const isNodes = ({ fd: number, target }: OpenFile): boolean =>
    target === '/dev/null' ||
    target.startsWith('anon_inode:') ||
    (target.startsWith('pipe:') && files.some((other) => other.target === target && isWritten(other.fd) !== isWritten(number)))
  for (const file of files) {
    if (file.fd <= 2 || isNodes(file)) continue
    while (inherited.length < file.fd) inherited.push('ignore')
    inherited[file.fd] = file.fd
  }
}

interface OpenFile {
  readonly fd: number
  readonly target: string
}

/** Empty: this was the list itself, which is closed by now. */
function openFile(name: string): OpenFile[] {
  try {
    return [{ fd: Number(name), target: readlinkSync(`/proc/self/fd/${name}`) }]
  } catch {
    return []
  }
}

function isWritten(number: number): boolean {
  const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${number}`, 'utf8'))?.[1] ?? '0'
  return (Number.parseInt(flags, 8) & 3) !== 0
}

export const getInheritedStdio = (): StdioConfig => inherited
