import { describe, expect, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startIndependents } from '../../support/servers/independents.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

/** What `halocksmith doctor` finds on several servers, and when some of them are away. */

const { start } = useCli({ url: 'redis://127.0.0.1:1' })

interface Finding {
  level: string
  what: string
}

async function doctor(...args: string[]): Promise<{ code: number | null; found: string[] }> {
  const { code, out, err } = await start(['doctor', '--json', ...args], { env: { HALOCKSMITH_URL: '' } }).ended
  expect(err).toBe('')
  const found: Finding[] = JSON.parse(out)
  // The servers of the tests keep nothing on disk.
  return { code, found: found.map(({ level, what }) => `${level}: ${what}`).filter((line) => !line.includes('to disk')) }
}

const has = (text: string | RegExp) => expect.arrayContaining([expect.stringMatching(text)])
const LOCKED = 'note: a lock was taken and released'

test('independent servers: a majority is enough, and one that is away is told', async ({ skip }) => {
  const { servers, nodes } = await startIndependents(3, skip)
  const list = nodes.join(',')
  expect((await doctor('--nodes', list)).found).toEqual(
    expect.arrayContaining([`note: independent servers, of which a majority decides: ${nodes.join(', ')}`, LOCKED]),
  )
  await servers[0]!.kill()
  const { code, found } = await doctor('--nodes', list)
  expect({ code, found }).toEqual({ code: 1, found: has(`warning: no answer from .*${servers[0]!.port}`) })
  expect(found).toContain(LOCKED)
  await servers[1]!.kill()
  expect(await doctor('--nodes', list)).toEqual({
    code: 2,
    found: [expect.stringMatching(/^problem: no locks can be had here: 2 of 3 nodes must answer/)],
  })
})

describe('a primary and its replicas', () => {
  const servers = useReplicaSet({ replicas: 2, sentinels: 3 })

  test('by their addresses, and by sentinels', async () => {
    const { set } = servers
    const primary = await set.primary()
    const nodes = set.addresses
    expect((await doctor('--nodes', nodes.join())).found).toEqual(
      expect.arrayContaining([`note: a primary and its replicas: ${nodes.join(', ')}`, LOCKED]),
    )
    const { found } = await doctor('--sentinels', set.sentinelAddresses.join())
    expect(found).toEqual(has(/^note: sentinels: /))
    expect(found).toEqual(has(`^note: the primary \\S+ is 127.0.0.1:${primary.port}`))
    expect(found).toContain(LOCKED)
  })
})

describe('a primary', () => {
  // Sentinels would mend what is broken here.
  const servers = useReplicaSet({ replicas: 2, sentinels: 0 })

  test('whose replica is cut off, or one that is far behind', async () => {
    const { set } = servers
    const primary = await set.primary()
    const nodes = set.addresses
    const [slow, cut] = set.nodes.filter((node) => node !== primary)
    await slow!.pause()
    try {
      // More than fits into the buffers between them.
      const text = 'x'.repeat(1_000_000)
      for (let i = 0; i < 20; i++) await primary.command('SET', 'large', text)
      const { code, found } = await doctor('--url', `redis://127.0.0.1:${primary.port}`)
      expect({ code, found }).toEqual({ code: 1, found: has(`warning: the replica 127.0.0.1:${slow!.port} is \\d+ bytes behind`) })
    } finally {
      slow!.resume()
    }
    await cut!.command('CONFIG', 'SET', 'masterauth', 'wrong')
    await cut!.command('REPLICAOF', '127.0.0.1', '1')
    await until(async () => String(await cut!.command('INFO', 'replication')).includes('master_link_status:down'))
    const { code, found } = await doctor('--nodes', nodes.join())
    expect({ code, found }).toEqual({ code: 2, found: has(`problem: 127.0.0.1:${cut!.port} does not reach its primary`) })
  })
})

describe('a Cluster', () => {
  const cluster = useCluster({ shared: true })

  test('of which one node is named', async () => {
    const [node] = cluster.servers.nodes
    // Each range has its primary and its replica.
    const isKnown = async () => (await node!.command('CLUSTER', 'SLOTS')).every((range: unknown[]) => range.length === 4)
    await until(isKnown, { what: 'the replicas are known', timeoutMs: 20_000 })
    const { found } = await doctor('--url', `redis://127.0.0.1:${node!.port}`)
    expect(found).toEqual(expect.arrayContaining([`note: a Cluster: 127.0.0.1:${node!.port}`, LOCKED]))
    expect(found.filter((line) => / is (Redis|Valkey) \d/.test(line))).toHaveLength(cluster.servers.nodes.length)
  })
})
