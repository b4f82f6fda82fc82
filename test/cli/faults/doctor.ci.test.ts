import { describe, expect, test } from 'vitest'
import { useCli } from '../../support/processes/cli.js'
import { useCluster } from '../../support/servers/cluster.js'
import { startQuorumServers } from '../../support/servers/quorum.js'
import { useReplicaSet } from '../../support/servers/replicas.js'
import { until } from '../../support/util/until.js'

/** Findings of `halocksmith doctor` on multi-server topologies, including unreachable servers. */

const { start } = useCli({ url: 'redis://127.0.0.1:1' })

interface Finding {
  level: string
  what: string
}

async function doctor(...args: string[]): Promise<{ code: number | null; findings: string[] }> {
  const { code, out, err } = await start(['doctor', '--json', ...args], { env: { HALOCKSMITH_URL: '' } }).exited
  expect(err).toBe('')
  const findings: Finding[] = JSON.parse(out)
  // Test servers run without persistence.
  return { code, findings: findings.map(({ level, what }) => `${level}: ${what}`).filter((line) => !line.includes('to disk')) }
}

const containsLine = (text: string | RegExp) => expect.arrayContaining([expect.stringMatching(text)])
const LOCKED = 'note: acquired and released a test lock'

test('independent servers: locks with a majority, and reports an unreachable server', async ({ skip }) => {
  const { servers, nodes } = await startQuorumServers(3, skip)
  const list = nodes.join(',')
  expect((await doctor('--nodes', list)).findings).toEqual(
    expect.arrayContaining([`note: quorum of independent servers: ${nodes.join(', ')}`, LOCKED]),
  )
  await servers[0]!.kill()
  const { code, findings } = await doctor('--nodes', list)
  expect({ code, findings }).toEqual({ code: 1, findings: containsLine(`warning: a server is unavailable: .*${servers[0]!.port}`) })
  expect(findings).toContain(LOCKED)
  await servers[1]!.kill()
  expect(await doctor('--nodes', list)).toEqual({
    code: 2,
    findings: [expect.stringMatching(/^problem: cannot use Redis: 2 of 3 nodes must respond/)],
  })
})

describe('a primary and its replicas', () => {
  const servers = useReplicaSet({ replicas: 2, sentinels: 3 })

  test('are checked through --nodes and through --sentinels', async () => {
    const { set } = servers
    const primary = await set.primary()
    const nodes = set.addresses
    expect((await doctor('--nodes', nodes.join())).findings).toEqual(
      expect.arrayContaining([`note: primary with replicas: ${nodes.join(', ')}`, LOCKED]),
    )
    const { findings } = await doctor('--sentinels', set.sentinelAddresses.join())
    expect(findings).toEqual(containsLine(/^note: Redis Sentinel: /))
    expect(findings).toEqual(containsLine(`^note: the primary \\S+ is 127.0.0.1:${primary.port}`))
    expect(findings).toContain(LOCKED)
  })
})

describe('a primary without sentinels', () => {
  // Sentinels would repair the replication that this test breaks.
  const servers = useReplicaSet({ replicas: 2, sentinels: 0 })

  test('reports a lagging replica and a disconnected replica', async () => {
    const { set } = servers
    const primary = await set.primary()
    const nodes = set.addresses
    const [slow, disconnected] = set.nodes.filter((node) => node !== primary)
    await slow!.pause()
    try {
      // More data than the socket buffers between primary and replica can hold.
      const value = 'x'.repeat(1_000_000)
      for (let i = 0; i < 20; i++) await primary.command('SET', 'large', value)
      const { code, findings } = await doctor('--url', `redis://127.0.0.1:${primary.port}`)
      expect({ code, findings }).toEqual({
        code: 1,
        findings: containsLine(`warning: the replica 127.0.0.1:${slow!.port} is \\d+ bytes behind`),
      })
    } finally {
      slow!.resume()
    }
    await disconnected!.command('CONFIG', 'SET', 'masterauth', 'wrong')
    await disconnected!.command('REPLICAOF', '127.0.0.1', '1')
    await until(async () => String(await disconnected!.command('INFO', 'replication')).includes('master_link_status:down'))
    const { code, findings } = await doctor('--nodes', nodes.join())
    expect({ code, findings }).toEqual({
      code: 2,
      findings: containsLine(`problem: 127.0.0.1:${disconnected!.port} cannot reach its primary`),
    })
  })
})

describe('a Cluster', () => {
  const cluster = useCluster({ shared: true })

  test('checks all nodes when one node is given', async () => {
    const [node] = cluster.servers.nodes
    // Each slot range lists its primary and its replica.
    const areReplicasKnown = async () => (await node!.command('CLUSTER', 'SLOTS')).every((range: unknown[]) => range.length === 4)
    await until(areReplicasKnown, { description: 'the replicas are known', timeoutMs: 20_000 })
    const { findings } = await doctor('--url', `redis://127.0.0.1:${node!.port}`)
    expect(findings).toEqual(expect.arrayContaining([`note: Redis Cluster: 127.0.0.1:${node!.port}`, LOCKED]))
    expect(findings.filter((line) => / is (Redis|Valkey) \d/.test(line))).toHaveLength(cluster.servers.nodes.length)
  })
})
