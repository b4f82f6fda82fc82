/** Passes inherited file descriptors, such as those of a shell's `<(command)`, to the command. By default, Node.js passes only 0 to 2. */

import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

type StdioConfig = ('inherit' | 'ignore' | number)[]
const inherited: StdioConfig = ['inherit', 'inherit', 'inherit']

/** Records the inherited descriptors. Call this at startup, while the only other open descriptors are those of Node.js itself. */
export function recordInheritedFiles(): void {
  if (process.platform !== 'linux') return
  const files = readdirSync('/proc/self/fd').flatMap(resolveDescriptor)
  // Node.js itself opens `/dev/null`, anonymous inodes, and pipes of which it has both ends.
  const isInternal = ({ fd, target }: OpenFile): boolean =>
    target === '/dev/null' ||
    target.startsWith('anon_inode:') ||
    (target.startsWith('pipe:') && files.some((other) => other.target === target && isWritable(other.fd) !== isWritable(fd)))
  for (const file of files) {
    if (file.fd <= 2 || isInternal(file)) continue
    while (inherited.length < file.fd) inherited.push('ignore')
    inherited[file.fd] = file.fd
  }
}

interface OpenFile {
  readonly fd: number
  readonly target: string
}

/** Returns nothing for the descriptor that listed the directory, which is already closed. */
function resolveDescriptor(name: string): OpenFile[] {
  try {
    return [{ fd: Number(name), target: readlinkSync(`/proc/self/fd/${name}`) }]
  } catch {
    return []
  }
}

function isWritable(fd: number): boolean {
  const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'))?.[1] ?? '0'
  return (Number.parseInt(flags, 8) & 3) !== 0
}

export const getInheritedStdio = (): StdioConfig => inherited
