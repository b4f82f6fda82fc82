/** The names of the files in a lock directory. The directory may also contain the user's files, which the store must not touch. */

export const DATABASE_FILE = 'locks.db'
/** The database, and the files next to it that every process must be able to write. */
export const DATABASE_FILES = ['', '-wal', '-shm', '-journal', '-mutex'].map((suffix) => DATABASE_FILE + suffix)
/** Glob patterns for the database's files, the liveness files and the sockets. */
export const FILE_PATTERNS = [`${DATABASE_FILE}*`, '*.life', '*.sock']

/** If this empty file exists, all processes keep their sockets in the directory. See `external-sockets.ts`. */
export const MARKER_FILE = `${DATABASE_FILE}-sockets`
/** 3.5.3 takes a process whose id lacks this prefix for build 3 of 3.0.0, and then stops counting the time of a suspend. */
export const PROCESS_ID_PREFIX = '2.'
/** An id is the prefix and 11 characters. In the files that a killed process of build 3 has left, it is 12 characters. */
const PROCESS_FILE = /^(2\.[\w-]{11}|[\w-]{12})\.(life|sock)$/
/** A process with the prefix creates its socket before its liveness file. */
const EARLY_SOCKET_FILE = /^2\.[\w-]{11}\.sock$/

export function getSocketFileName(id: string): string {
  return `${id}.sock`
}

/** Selects the liveness files and the sockets from the entries of a directory. */
export function filterProcessFiles(names: readonly string[]): string[] {
  const all = new Set(names)
  return names.filter((name) => PROCESS_FILE.test(name) && (EARLY_SOCKET_FILE.test(name) || all.has(name.replace(/sock$/, 'life'))))
}

/** Returns the id of the process that an entry of a directory shows to exist, if any. */
export function getProcessId(name: string): string | undefined {
  return name.endsWith('.life') || EARLY_SOCKET_FILE.test(name) ? name.slice(0, name.lastIndexOf('.')) : undefined
}

/** Whether the entries of a directory all belong to the store. */
export function hasOnlyStoreFiles(names: readonly string[]): boolean {
  const processFiles = new Set(filterProcessFiles(names))
  return names.every((name) => name === '.gitignore' || name.startsWith(DATABASE_FILE) || processFiles.has(name))
}
