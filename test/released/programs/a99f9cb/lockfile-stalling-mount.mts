// With `node:fs` as the `fs` option, waiting for a lock makes no synchronous call that leads to its directory.

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { lock } from 'halocksmith/lockfile'

const dir = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'mount-')))
const [file, options] = [join(dir, 'data'), { fs, realpath: false }]
const release = await lock(file, options)

const paths: string[] = []
for (const name of ['statSync', 'lstatSync', 'openSync', 'readdirSync', 'readFileSync'] as const) {
  const original = fs[name] as (...args: unknown[]) => unknown
  Object.assign(fs, { [name]: (...args: unknown[]) => paths.push(`${args[0]}`) && original(...args) })
}
await assert.rejects(lock(file, { ...options, waitMs: 100 }), { code: 'ELOCKED' })
const blocking = paths.filter((path) => path.includes(dir) || path.includes('/fd/'))
assert.deepEqual(blocking, [])
await release()
fs.rmdirSync(dir)
console.log('ok')
