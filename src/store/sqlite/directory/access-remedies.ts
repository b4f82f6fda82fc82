/** Builds the shell commands that give a user access to a lock directory, without taking it from those who have it. */

import { readdirSync, realpathSync, type Stats, statSync } from 'node:fs'
import { join } from 'node:path'
import { quoteShellWord } from '../../../util/quote.js'
import { DATABASE_FILE, FILE_PATTERNS, hasOnlyStoreFiles } from './file-names.js'
import { GROUP_WRITE, OTHER_WRITE } from './permissions.js'

/** Other programs rely on the permissions of these directories, even if they are empty. */
const SYSTEM_DIRECTORY = /^(\/private)?(\/[^/]*|\/var\/(tmp|lock)|\/run\/lock|\/dev\/shm)$/

/** The effective IDs of a process. */
export interface User {
  readonly uid: number
  readonly gid: number
  readonly groups: readonly number[]
}

/** Commands without their last argument: those for the directory, and those for the store's files in it. */
type Grant = readonly [onDirectory: readonly string[], onFiles: readonly string[]]

/** For a directory that the user cannot create. */
export function getCreateRemedy(dir: string, user: User): string {
  return formatRemedy([getInstallCommand(dir, user)])
}

/** For an ancestor that the user cannot search, so that it is unknown whether the directory exists. */
export function getSearchRemedy(ancestor: string, stats: Stats, dir: string, user: User): string {
  const who = getPermissionClass(stats, user)
  const create = `{ test -d ${quoteShellWord(dir)} || ${getInstallCommand(dir, user)}; }`
  return formatRemedy([`chmod ${who}+x ${quoteShellWord(ancestor)}`, create])
}

/** For a directory, or files in it, that the user cannot write to. */
export function getGrantRemedy(dir: string, stats: Stats, user: User, isWritable: boolean): string {
  const dedicated = isDedicated(dir)
  if (!dedicated && !isWritable) return formatSubdirectoryRemedy(dir, `-o ${user.uid} -g ${user.gid}`)
  const [onDirectory, onFiles] = chooseGrant(dir, stats, user, isWritable)
  return formatRemedy([...onDirectory.map((command) => `${command} ${quoteShellWord(dir)}`), getFindCommand(dir, dedicated, onFiles)])
}

/** For a sticky directory in which the kernel protects each user's files. Changing their owner does not last: SQLite recreates them. */
export function getStickyRemedy(dir: string, stats: Stats, user: User): string {
  if (!isDedicated(dir)) return formatSubdirectoryRemedy(dir, `-o ${stats.uid} -g ${stats.gid} -m 2${(stats.mode & 0o777).toString(8)}`)
  return formatRemedy([`chmod -t ${quoteShellWord(dir)}`, getFindCommand(dir, true, chooseGrant(dir, stats, user, true)[1])])
}

/** Returns the letter of `chmod` for the permissions that apply to the user. */
function getPermissionClass({ uid, gid }: Stats, user: User): 'u' | 'g' | 'o' {
  if (uid === user.uid) return 'u'
  return user.groups.includes(gid) ? 'g' : 'o'
}

function chooseGrant(dir: string, { uid, gid, mode }: Stats, user: User, isWritable: boolean): Grant {
  const isOwner = uid === user.uid
  const isGroupWritable = (mode & GROUP_WRITE) !== 0
  const entries = `u:${user.uid}:rwx,d:u:${user.uid}:rw,d:u:${uid}:rw`
  const withAcl: Grant = [[`setfacl -m ${entries}`, 'chmod g+s'], [`setfacl -m u:${user.uid}:rw`]]
  if (isWritable && mode & OTHER_WRITE) return [[], ['chmod a+rw']]
  if (isGroupWritable && wasCreatedThroughAcl(dir, uid, gid)) return withAcl
  if (isOwner && !isGroupWritable) return [['chmod u+rwx'], [`chown ${uid}`, 'chmod u+rw']]
  if (user.groups.includes(gid)) return [[`chmod ${isOwner ? 'u+rwx,' : ''}g+rwxs`], [`chgrp ${gid}`, 'chmod ug+rw']]
  // The owner and the group can share files only as "other", so the directory has to keep everyone else out.
  if (isOwner) return [['chmod u+rwx,o='], ['chmod a+rw']]
  if (isGroupWritable) return withAcl
  if (uid === 0)
    return [
      [`chown ${user.uid}`, 'chmod u+rwx'],
      [`chown ${user.uid}`, 'chmod u+rw'],
    ]
  return [[`chgrp ${user.gid}`, 'chmod g+rwxs,o='], ['chmod a+rw']]
}

/** Node.js cannot read ACLs, but only an ACL lets a user create the database without being the directory's owner or in its group. */
function wasCreatedThroughAcl(dir: string, dirUid: number, dirGid: number): boolean {
  try {
    const { uid, gid, mode } = statSync(join(dir, DATABASE_FILE))
    return uid !== dirUid && gid !== dirGid && (mode & (GROUP_WRITE | OTHER_WRITE)) === GROUP_WRITE
  } catch {
    return false
  }
}

/** Whether only the store uses the directory, as far as this user can see. */
function isDedicated(dir: string): boolean {
  try {
    return !SYSTEM_DIRECTORY.test(realpathSync(dir)) && hasOnlyStoreFiles(readdirSync(dir))
  } catch {
    return true
  }
}

/** Uses `find` because the files come and go, and because it can skip symbolic links. */
function getFindCommand(dir: string, dedicated: boolean, commands: readonly string[]): string {
  // Other programs also name their sockets *.sock.
  const patterns = FILE_PATTERNS.filter((pattern) => dedicated || pattern !== '*.sock')
  const names = patterns.map((pattern) => `-name '${pattern}'`).join(' -o ')
  const actions = commands.map((command) => `-exec ${command} {} +`).join(' ')
  return `find -H ${quoteShellWord(dir)} -maxdepth 1 ! -type d ! -type l \\( ${names} \\) ${actions}`
}

const getInstallCommand = (dir: string, { uid, gid }: User): string => `install -d -o ${uid} -g ${gid} ${quoteShellWord(dir)}`

const formatRemedy = (commands: readonly string[]): string => `Use another directory, or run as root: ${commands.join(' && ')}`

function formatSubdirectoryRemedy(dir: string, options: string): string {
  const subdirectory = join(dir, '.locks')
  return `Use ${subdirectory} in all processes. To create it, run as root: install -d ${options} ${quoteShellWord(subdirectory)}`
}
