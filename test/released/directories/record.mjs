// @ts-check
/**
 * Records whole SQLite directories as a released version leaves them, after `close()` and after a crash. Requires Linux and
 * `../<commit>.package.br`. Never overwrites a recording.
 *
 *   node test/released/directories/record.mjs <commit> && npm run format
 */

import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir, uptime } from 'node:os'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { brotliCompressSync } from 'node:zlib'
import { unpack } from '../package.mjs'

const PROGRAM = fileURLToPath(new URL('program.mjs', import.meta.url))
const OTHER_BOOT_ID = fileURLToPath(new URL('../../support/file/other-boot-id.cjs', import.meta.url))

const [, , commit] = process.argv
const root = mkdtempSync(join(tmpdir(), 'halocksmith-recording-'))
const entryPoint = unpack(readFileSync(new URL(`../${commit}.package.br`, import.meta.url)), root)

/** @param {'close' | 'crash'} end how the program ends */
function record(end) {
  const dir = join(root, end)
  const args = ['--require', OTHER_BOOT_ID, PROGRAM, entryPoint, dir, end]
  const { status, signal, stdout } = spawnSync(process.execPath, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })
  const hasEndedAsPlanned = end === 'crash' ? signal === 'SIGKILL' : status === 0
  if (!hasEndedAsPlanned) throw new Error(`the program ended with ${signal ?? status}`)

  const { serialized, tokens } = JSON.parse(stdout)
  const clocks = { wallMs: Date.now(), monotonicMs: Number(process.hrtime.bigint() / 1_000_000n), uptimeMs: Math.round(uptime() * 1_000) }
  const entries = readdirSync(dir, { withFileTypes: true }).map((entry) => {
    const { name } = entry
    const path = join(dir, name)
    if (entry.isFile()) return { name, type: 'file', content: brotliCompressSync(readFileSync(path)).toString('base64') }
    if (entry.isSocket()) return { name, type: 'socket' }
    const target = readlinkSync(path)
    // The killed process has left this socket in /tmp.
    rmSync(target)
    return { name, type: 'link', content: basename(target) }
  })
  return { clocks, serialized, tokens, entries }
}

try {
  const recording = { closed: record('close'), crashed: record('crash') }
  writeFileSync(new URL(`${commit}.sqlite.json`, import.meta.url), JSON.stringify(recording, null, 2), { flag: 'wx' })
} finally {
  rmSync(root, { recursive: true })
}
