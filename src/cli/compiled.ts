/**
 * Keeps what V8 has compiled for the next call, because compiling takes longer than running. Node.js 22.8 and later have a cache for that
 * too. But it lacks functions that are compiled at their first call, which are most, and it trusts a folder that another user may have
 * made.
 */

import { createHash } from 'node:crypto'
import { lstatSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { Script } from 'node:vm'

/**
 * After a longer call nothing is kept. By then V8 has forgotten the functions of the start, and whoever makes such calls does not wait for
 * their start.
 */
const SHORT_S = 10

const DIGEST_BYTES = 20
const WRAPPER = ['(function (exports, require, module, __filename, __dirname) {', '\n})'] as const

/** The scripts that had to be compiled, by the file in which to keep them, and their sources. */
const made = new Map<string, { readonly script: Script; readonly source: Buffer }>()

/** @param command each command has files of its own, because it runs other functions */
export function useCompiled(command: string): void {
  const folder = ownFolder()
  const load = require.extensions['.js']
  if (folder === undefined || load === undefined) return
  require.extensions['.js'] = (module, path) => {
    // The other files are short, or not for commands that have to be quick.
    if (basename(dirname(path)) !== 'joined') return load(module, path)
    const source = readFileSync(path)
    const file = join(folder, digest(process.version, process.arch, command, path).toString('hex'))
    const script = new Script(WRAPPER.join(source.toString()), { filename: path, cachedData: read(file, source) })
    if (script.cachedDataRejected !== false) made.set(file, { script, source })
    script.runInThisContext().call(module.exports, module.exports, module.require.bind(module), module, path, dirname(path))
  }
}

/** Keeps what was compiled. Call this at the end, when V8 knows most functions. */
export function keepCompiled(): void {
  if (process.uptime() > SHORT_S) return
  for (const [file, { script, source }] of made) {
    const part = `${file}.${process.pid}`
    try {
      const data = script.createCachedData()
      writeFileSync(part, Buffer.concat([digest(source, data), data]), { flag: 'wx', mode: 0o600 })
      renameSync(part, file)
    } catch {
      // The disk is full, for example. The next call tries again.
      remove(part)
    }
  }
}

function remove(file: string): void {
  try {
    rmSync(file, { force: true })
  } catch {
    // The rest stays, and does no harm: nobody reads a file with this name.
  }
}

function digest(...parts: readonly (string | Buffer)[]): Buffer {
  const hash = createHash('sha1')
  for (const part of parts) hash.update(part).update('\n')
  return hash.digest()
}

/** Undefined: there is none, or it is damaged or made from another source. V8 may notice neither. */
function read(file: string, source: Buffer): Buffer | undefined {
  try {
    const kept = readFileSync(file)
    const data = kept.subarray(DIGEST_BYTES)
    return digest(source, data).equals(kept.subarray(0, DIGEST_BYTES)) ? data : undefined
  } catch {
    return undefined
  }
}

/**
 * The folder for compiled code. That code is run, so nobody else may be able to write to it. Undefined: there is no such folder, or the
 * system can't tell whose it is.
 */
function ownFolder(): string | undefined {
  const user = process.geteuid?.()
  if (user === undefined) return undefined
  const folder = join(tmpdir(), `halocksmith-${user}`)
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 })
    const { uid, mode } = lstatSync(folder)
    // It has to be a folder and not a link, and only its owner may have rights.
    return uid === user && (mode & 0o170077) === 0o040000 ? folder : undefined
  } catch {
    return undefined
  }
}
