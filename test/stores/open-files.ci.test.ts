import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRecordServer } from '../support/servers/record-servers.js'
import { useRedis } from '../support/servers/redis.js'

/** A process that has run out of file descriptors when it requests its first lock, which is when the store loads its driver. */

const root = fileURLToPath(new URL('../..', import.meta.url))
const postgres = usePostgres()
const mysql = useRecordServer('mysql-mariadb')
const mongodb = useRecordServer('mongodb-standalone')
const redis = useRedis()

const PROGRAM = `
  import { closeSync, openSync } from 'node:fs'
  import { createLocksmith } from 'halocksmith'
  const [url, freeCount, library] = process.argv.slice(1)
  const client = library && (await import(library)).default(url)
  const locksmith = createLocksmith({ ...(client ? { client } : { url }), onWarning() {} })

  const files = []
  try {
    while (true) files.push(openSync('/dev/null'))
  } catch {}
  for (const file of files.splice(0, freeCount)) closeSync(file)
  const first = await locksmith.tryUsing('k', () => {}).then(() => 'granted', (error) => error.message)

  for (const file of files) closeSync(file)
  await locksmith.using('k', () => {})
  console.log(first)
  await locksmith.close()
  await client?.end()`

/** Resolves to the outcome of the first request, if a second one succeeds after the process has closed its files. */
async function requestWithFreeDescriptors(freeCount: number, url: string, ...library: string[]): Promise<string> {
  const command = [process.execPath, '--input-type=module', '-e', PROGRAM, url, `${freeCount}`, ...library]
  const { stdout } = await promisify(execFile)('sh', ['-c', 'ulimit -n 256 && exec "$@"', 'sh', ...command], { cwd: root, timeout: 50_000 })
  return stdout
}

test.each<[string, () => [string, ...string[]]]>([
  ['PostgreSQL', () => [postgres.url]],
  ['postgres.js', () => [postgres.url, 'postgres']],
  ['MySQL', () => [mysql.url]],
  ['MongoDB', () => [mongodb.url]],
  ['Redis', () => [redis.url]],
  ['SQLite', () => [`file:${createTempDir()}`]],
])('%s names the cause, and recovers', async (_, getTarget) => {
  expect(await requestWithFreeDescriptors(0, ...getTarget())).toMatch(/limit on open files|EMFILE/)
})

test('MongoDB does the same if the descriptors do not suffice for its thread', async () => {
  expect(await requestWithFreeDescriptors(2, mongodb.url)).toContain('too many files are open')
})
