/**
 * Keeps sockets in /tmp, with only a symbolic link in the lock directory, because `fs.cp()` rejects a tree that contains a socket.
 *
 * The lock directory is the only place that all processes are certain to share. A process that cannot reach an external socket therefore
 * creates a request file. If the socket's owner is alive, it creates {@link MARKER_FILE}, and all sockets move into the directory.
 */

import { createHash, randomBytes } from 'node:crypto'
import {
  closeSync,
  existsSync,
  lstatSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { hasProcFileSystem } from '../../../util/platform.js'
import { getSocketFileName, MARKER_FILE } from '../directory/file-names.js'
import { copyDirectoryPermissions, OTHER_WRITE } from '../directory/permissions.js'
import { tryRemoveFile } from '../directory/remove-file.js'

/** Not `os.tmpdir()`, which differs between the processes of one machine. */
const SOCKET_DIR = '/tmp'
/** The inode of the initial mount namespace depends on the version of Linux. Any other value errs toward sockets in the directory. */
const INITIAL_MOUNT_NAMESPACES = ['mnt:[4026531832]', 'mnt:[4026531840]', 'mnt:[4026531841]']

export class ExternalSockets {
  private readonly directoryId: string
  /** Cached, because each health check needs it. */
  private readonly ownPath: string

  constructor(
    private readonly dir: string,
    /** The id of this process or thread. */
    private readonly id: string,
  ) {
    const { dev, ino } = statSync(dir, { bigint: true })
    this.directoryId = `${dev}:${ino}`
    this.ownPath = this.derivePath(id)
  }

  /** Creates the socket of this process and its link. Returns false if the socket belongs in the directory. @param bind is synchronous */
  tryCreate(bind: (path: string) => void): boolean {
    const path = this.getPath(this.id)
    // The runtime deletes the path that it bound, even when a worker thread is terminated. The socket must remain, as proof of that exit.
    const temporary = `${path}.${randomBytes(6).toString('hex')}`
    try {
      // A request for a socket that still exists shows that deletion was not the cause.
      if ((this.hasRequest() && existsSync(path)) || mayHavePrivateTmp(this.dir)) this.createEmptyFile(MARKER_FILE)
      if (existsSync(join(this.dir, MARKER_FILE))) return false
      bind(temporary)
      copyDirectoryPermissions(this.dir, temporary)
      // Such a mode relies on the directory to keep other users out.
      if (lstatSync(temporary).mode & ~statSync(this.dir).mode & OTHER_WRITE) return false
      renameSync(temporary, path)
      if (!this.isLinked(this.id)) symlinkSync(path, this.getLink(this.id))
      tryRemoveFile(join(this.dir, getRequestFileName(this.id)))
      return true
    } catch {
      // /tmp is missing or read-only, a sandbox denies access, or the file system has no symbolic links.
      return false
    } finally {
      tryRemoveFile(temporary)
    }
  }

  /** Whether the socket that {@link tryCreate} created is still in place, and may stay there. */
  get isCurrent(): boolean {
    return this.resolve(this.id) !== undefined && !this.hasRequest() && !existsSync(join(this.dir, MARKER_FILE))
  }

  /** Whether a process has a link instead of a socket. */
  hasLink(id: string): boolean {
    return this.readLink(id) !== undefined
  }

  /** Returns the path of a process's external socket, or undefined if this process cannot see one. */
  resolve(id: string): string | undefined {
    try {
      if (!this.isLinked(id)) return undefined
      const path = this.getPath(id)
      // Any user can reuse the name of a deleted socket. Root gives its sockets to the directory's owner.
      const { uid } = lstatSync(path)
      return uid === lstatSync(this.getLink(id)).uid || uid === statSync(this.dir).uid ? path : undefined
    } catch {
      return undefined
    }
  }

  /** Asks a process to make its socket reachable. Returns false if it has no external socket. */
  requestAccess(id: string): boolean {
    if (!this.isLinked(id)) return false
    this.createEmptyFile(getRequestFileName(id))
    return true
  }

  /** Deletes the link first, because a link without a socket makes peers wait. */
  remove(id: string): void {
    if (this.hasLink(id)) tryRemoveFile(this.getLink(id))
    tryRemoveFile(this.getPath(id))
    tryRemoveFile(join(this.dir, getRequestFileName(id)))
  }

  private getPath(id: string): string {
    return id === this.id ? this.ownPath : this.derivePath(id)
  }

  /** The name depends on the directory, so that a copy of the directory neither uses nor deletes the sockets of the original. */
  private derivePath(id: string): string {
    return `${SOCKET_DIR}/halocksmith-${createHash('sha256').update(`${this.directoryId}:${id}`).digest('hex').slice(0, 32)}.sock`
  }

  private getLink(id: string): string {
    return join(this.dir, getSocketFileName(id))
  }

  private isLinked(id: string): boolean {
    return this.readLink(id) === this.getPath(id)
  }

  private readLink(id: string): string | undefined {
    try {
      return readlinkSync(this.getLink(id))
    } catch {
      return undefined
    }
  }

  private hasRequest(): boolean {
    return existsSync(join(this.dir, getRequestFileName(this.id)))
  }

  private createEmptyFile(name: string): void {
    try {
      writeFileSync(join(this.dir, name), '', { flag: 'wx' })
      copyDirectoryPermissions(this.dir, join(this.dir, name))
    } catch {
      // The file exists already, or the next transaction reports the problem with the directory.
    }
  }
}

function getRequestFileName(id: string): string {
  return `${MARKER_FILE}-${id}`
}

/** Whether others may share the directory but not /tmp, as with a volume in a container or with systemd's `PrivateTmp`. */
function mayHavePrivateTmp(dir: string): boolean {
  if (!hasProcFileSystem() || INITIAL_MOUNT_NAMESPACES.includes(readlinkSync('/proc/self/ns/mnt'))) return false
  const mountId = getMountId(dir)
  return mountId === undefined || mountId !== getMountId(SOCKET_DIR)
}

function getMountId(dir: string): string | undefined {
  const fd = openSync(dir, 'r')
  try {
    return /^mnt_id:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, 'utf8'))?.[1]
  } finally {
    closeSync(fd)
  }
}
