// @ts-check
/** The size of each library as one minified file, without its Redis client or database driver. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { build } from 'rolldown'
import { getInstalledVersion } from '../../scripts/nested-packages.mjs'
import { BENCH_DIR } from '../harness/packages.mjs'

/** The result does not depend on the store. */
export const stores = ['sqlite']

const OTHERS = ['redlock', 'redis-semaphore', 'proper-lockfile']

export async function run() {
  const [own, other] = [createRequire(join(BENCH_DIR, '../package.json')), createRequire(join(BENCH_DIR, 'package.json'))]
  const inputs = [
    ...['halocksmith', 'halocksmith/lockfile'].map((name) => ({ name, input: own.resolve(name) })),
    ...OTHERS.filter((name) => getInstalledVersion(name, BENCH_DIR) !== undefined).map((name) => ({ name, input: other.resolve(name) })),
  ]
  const rows = []
  for (const { name, input } of inputs) {
    const output = /** @type {const} */ ({ format: 'cjs', minify: true, codeSplitting: false })
    const built = await build({ input, platform: 'node', external: ['ioredis'], write: false, logLevel: 'silent', output })
    rows.push([name, Buffer.byteLength(built.output[0].code) / 1_000])
  }
  return [{ title: 'Bundled and minified with Rolldown.', columns: ['', 'kB'], rows }]
}
