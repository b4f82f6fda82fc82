// Runs the setup examples on the pages of the SQLite, PostgreSQL and Redis stores.

import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { createTempDir } from '../support/file/temp-dir.js'
import { getGuideBlock, getGuideExample, replaceInExample } from '../support/guides.js'
import { usePostgres } from '../support/servers/postgres.js'
import { useRedis } from '../support/servers/redis.js'
import { read } from '../tidy/project-files.js'
import { expectSetupToAcquire, expectToAcquire, toProgram } from './setup-examples.js'

test.for(['sqlite', 'postgres', 'mysql', 'mongodb'])('docs/%s.md installs a peer dependency', (page) => {
  const [, name] = /^npm install (@?[^@\s]+)/.exec(getGuideBlock(page, 'Setup', 'sh')) ?? []
  expect(Object.keys(JSON.parse(read('package.json')).peerDependencies)).toContain(name)
})

test.skipIf(process.platform === 'win32')('SQLite: the documented command creates a directory whose files a group can write', async () => {
  const dir = join(createTempDir(), 'locks')
  const replacements = { 'sudo ': '', '-g app': `-g ${process.getgid?.()}`, '/var/lock/app': '"$0"' }
  const command = replaceInExample(getGuideBlock('sqlite', 'Directories shared between users', 'sh'), replacements, 'the command')
  execFileSync('sh', ['-c', command, dir])
  await expectSetupToAcquire('sqlite', `file:${dir}`)
  expect(statSync(join(dir, 'locks.db')).mode & 0o777).toBe(0o660)
})

describe('PostgreSQL', () => {
  const postgres = usePostgres()

  test('the setup acquires a lock', () => expectSetupToAcquire('postgres', postgres.url))

  test('the options for a pooler acquire a lock', () =>
    expectToAcquire(toProgram(getGuideExample('postgres-hosting', 'Connection poolers')), {
      DATABASE_URL: postgres.url,
      DIRECT_URL: postgres.url,
    }))
})

describe('Redis', () => {
  const servers = [useRedis(), useRedis(), useRedis()] as const

  test('the setup acquires a lock', () => expectSetupToAcquire('redis', servers[0].url))

  test('a list of nodes acquires a lock', () => {
    const addresses = Object.fromEntries(servers.map(({ port }, i) => [`redis-${i + 1}:6379`, `127.0.0.1:${port}`]))
    return expectToAcquire(toProgram(getGuideExample('redis-topologies', 'Choosing a topology', addresses)))
  })
})
