import { mkdtemp, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { inject, test } from 'vitest'
import { getRuntimeCommand } from './command.js'
import { createProject } from './project.js'
import { HOLDER_UPTIME_MS, Remote, WAIT_MS } from './remote.js'
import { useSetupServers } from './setup-servers.js'
import { type Program, SETUPS } from './setups.js'

/** Declares a test for each row of setups.ts that belongs to the tier. */
export function testSetups(tier: 'ci' | 'matrix'): void {
  const addresses = useSetupServers()
  const rows = Object.entries(SETUPS).filter(([, { matrix }]) => (matrix ? 'matrix' : 'ci') === tier)

  test.concurrent.for(rows)('%s', async ([name, setup], { expect, onTestFinished }) => {
    const directory = await mkdtemp(`${inject('app')}-locks-`)
    const scope = Object.entries({ ...addresses, directory }).map(([key, value]) => `const ${key} = ${JSON.stringify(value)}\n`)

    const prepare = async ({ runtime = 'Node.js 24', flags = [], packages, code }: Program) => {
      const project = await createProject(inject('app'), packages)
      await writeFile(join(project, 'setup.mjs'), scope.join('') + code)
      return () => {
        const remote = new Remote(project, [...getRuntimeCommand(runtime, true), ...flags], './setup.mjs')
        onTestFinished(() => remote.kill())
        return remote
      }
    }
    const spawnFirst = await prepare(setup)
    const spawnSecond = setup.peer ? await prepare(setup.peer) : spawnFirst

    const first = spawnFirst()
    if (setup.peer) await first.call('reachUptime', HOLDER_UPTIME_MS)
    const token = await first.call('acquire', name, { waitMs: WAIT_MS })
    const second = spawnSecond()
    expect(await second.call('tryAcquire', name)).toBeNull()
    expect(await first.call('confirm', name)).toBe('held')
    if (/\bexport .*\btransaction\b/.test(setup.code)) expect(await first.call('guard', name)).toBe('committed')

    const [next, released] = await Promise.all([second.call('acquire', name, { waitMs: WAIT_MS }), first.call('release', name)])
    expect(released).toEqual({ released: true })
    expect(next).toBeGreaterThan(token)
    expect(await first.call('tryAcquire', name)).toBeNull()
    for (const remote of [first, second]) expect(await remote.end()).toEqual({ code: 0, stderr: '' })
  })
}
