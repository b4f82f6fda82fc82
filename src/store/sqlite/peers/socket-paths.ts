/** The addresses of the sockets that are in a lock directory itself, however long its path is. See also `external-sockets.ts`. */

import { closeSync, existsSync, lstatSync, openSync, readlinkSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getSocketRoute, type Platform, type SocketRoute } from '../../../util/platform.js'
import { getSocketFileName } from '../directory/file-names.js'
import { tryRemoveFile } from '../directory/remove-file.js'

export class SocketPaths {
  private dirFd: number | undefined

  constructor(
    private readonly dir: string,
    /** The id of this process or thread. */
    private readonly id: string,
    private readonly platform: Platform = process.platform,
  ) {}

  /** Whether sockets are files, which have permissions. */
  get usesFiles(): boolean {
    return this.getRoute(this.id) !== 'pipe'
  }

  /** Returns the path on which a process listens, for `listen()` and `connect()`. */
  getAddress(id: string): string {
    switch (this.getRoute(id)) {
      case 'pipe':
        return `\\\\.\\pipe\\halocksmith-${id}`
      case 'path':
        return this.getFile(id)
      case 'descriptor':
        this.dirFd ??= openSync(this.dir, 'r')
        return `/proc/self/fd/${this.dirFd}/${getSocketFileName(id)}`
      case 'link': {
        const link = this.getDirectoryLink(this.id)
        const isInDirectory = id === this.id || existsSync(this.getFile(id))
        // The link is checked each time, because temporary files may be deleted at any time.
        return isInDirectory && ensureLink(link, this.dir) ? join(link, getSocketFileName(id)) : getFallbackPath(id)
      }
    }
  }

  /** Returns the inode of this process's socket or link in the directory, if there is one. */
  readOwnInode(): number | undefined {
    return lstatSync(this.getFile(this.id), { throwIfNoEntry: false })?.ino
  }

  /** Lets a peer that cannot create its link to the directory find the socket of this process. */
  linkFallbackPath(): void {
    if (this.getRoute(this.id) === 'link') ensureLink(getFallbackPath(this.id), this.getFile(this.id))
  }

  /** Deletes the socket file and the links of a process, as far as this user may. */
  remove(id: string): void {
    if (this.usesFiles) tryRemoveFile(this.getFile(id))
    this.removeLinks(id)
  }

  close(): void {
    this.removeLinks(this.id)
    if (this.dirFd !== undefined) closeSync(this.dirFd)
    this.dirFd = undefined
  }

  private removeLinks(id: string): void {
    if (this.getRoute(id) === 'link') for (const path of [this.getDirectoryLink(id), getFallbackPath(id)]) tryRemoveFile(path)
  }

  private getRoute(id: string): SocketRoute {
    return getSocketRoute(this.getFile(id), this.platform)
  }

  private getFile(id: string): string {
    return join(this.dir, getSocketFileName(id))
  }

  /** Returns the path of a process's symbolic link to the lock directory. */
  private getDirectoryLink(id: string): string {
    const name = `halocksmith-${id}`
    const isShortEnough = getSocketRoute(join(tmpdir(), name, getSocketFileName(id)), this.platform) === 'path'
    return join(isShortEnough ? tmpdir() : '/tmp', name)
  }
}

/** Where a process listens and connects if it cannot create its link to the directory. A socket there also shows that it is alive. */
function getFallbackPath(id: string): string {
  return join(tmpdir(), `halocksmith-${id}.sock`)
}

/** Creates a symbolic link if it is missing. Returns whether the path now points to the target. */
function ensureLink(path: string, target: string): boolean {
  try {
    if (existsSync(path)) return readlinkSync(path) === target
    symlinkSync(target, path)
    return true
  } catch {
    return false
  }
}
