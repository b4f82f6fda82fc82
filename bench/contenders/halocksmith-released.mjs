// @ts-check
/** The first released version of this library, on an ioredis with its defaults. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import Redis from 'ioredis'
import { unpack } from '../../test/released/package.mjs'
import { locksmithLocker } from './locksmith-locker.mjs'

const PACKED = new URL('../../test/released/da99270.package.br', import.meta.url)

/** @param {string} url */
export async function connect(url) {
  const folder = mkdtempSync(join(tmpdir(), 'halocksmith-bench-'))
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }))
  const { createLocksmith } = await import(pathToFileURL(unpack(readFileSync(PACKED), folder)).href)
  const client = new Redis(url)
  return locksmithLocker(createLocksmith({ client }), () => client.disconnect())
}
