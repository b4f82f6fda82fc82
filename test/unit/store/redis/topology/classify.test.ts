import { describe, expect, test } from 'vitest'
import { ClientError } from '../../../../../src/store/redis/clients/client.js'
import { classifyTopology, findPrimaryIndex } from '../../../../../src/store/redis/topology/classify.js'
import { type NodeInfo, type ProbeResult, parseInfo } from '../../../../../src/store/redis/topology/probe.js'

/** Default node info. See `node` for the shorthand that overrides it. */
const INFO: NodeInfo = {
  kind: 'primary',
  replicationIds: [],
  primaryAddress: undefined,
  linkUp: false,
  offset: 0,
  promotable: true,
  monitoredPrimaries: [],
}

/**
 * Creates the probe result of a node from a shorthand. Nodes are named `a:1`, `b:1` and so on by index.
 *
 * - `P x`: a primary with replication ID x; `P x y`: with previous replication ID y
 * - `R x a`: a replica of a with replication ID x and its link up; `r x a`: with its link down
 * - `S m`: a sentinel that monitors m; `C`: a Cluster node; `-`: unreachable; `!`: rejects the password
 */
function node(spec: string, index: number): ProbeResult {
  const label = `${'abcdefg'[index]}:1`
  const [kind, first = '', second = ''] = spec.split(' ')
  switch (kind) {
    case 'P':
      return { label, reply: { ...INFO, replicationIds: [first, second].filter(Boolean) } }
    case 'R':
    case 'r':
      return {
        label,
        reply: { ...INFO, kind: 'replica', replicationIds: [first], primaryAddress: `${second}:1`, linkUp: kind === 'R' },
      }
    case 'S':
      return { label, reply: { ...INFO, kind: 'sentinel', monitoredPrimaries: first.split(',').filter(Boolean) } }
    case 'C':
      return { label, reply: { ...INFO, kind: 'cluster' } }
    case '!':
      return { label, reply: new ClientError('REPLY', 'WRONGPASS no', 'WRONGPASS') }
    default:
      return { label, reply: new ClientError('CONNECTION', `connect ECONNREFUSED ${label}`) }
  }
}

const nodes = (specs: string[]): ProbeResult[] => specs.map(node)

describe('topology classification', () => {
  test.each([
    ['one server', ['P x'], 'single'],
    ['independent primaries', ['P x', 'P y', 'P z'], 'quorum'],
    ['two independent primaries', ['P x', 'P y'], 'quorum'],
    ['independent primaries, one unreachable', ['P x', '-', 'P z'], 'quorum'],
    ['independent primaries, two of five unreachable', ['P x', '-', 'P z', '-', 'P w'], 'quorum'],
    ['a primary and its replicas', ['P x', 'R x a', 'R x a'], 'replicas'],
    ['a primary listed between its replicas', ['R x b', 'P x', 'R x b'], 'replicas'],
    ['a primary and one replica', ['P x', 'R x a'], 'replicas'],
    ['a replica set with an unreachable replica', ['P x', 'R x a', '-'], 'replicas'],
    ['a replica set with an unreachable primary', ['-', 'r x a', 'r x a'], 'replicas'],
    ['a replica that knows the primary by another name', ['P x', 'R x q', '-'], 'replicas'],
    ['a replica of a replica', ['P x', 'R x a', 'R x b'], 'replicas'],
    ['a former primary that restarted without data', ['P z', 'P x', 'R x b'], 'replicas'],
    ['a former primary that is unaware of the failover', ['P x', 'P y x', 'R y b'], 'replicas'],
    ['a former and a new primary that share a replication ID, without a replica', ['P x', 'P y x', '-'], 'replicas'],
    ['replicas of each other that have not synchronized yet', ['r x b', 'r y a', '-'], 'replicas'],
    ['a replica that has not reached the primary yet', ['P x', 'r y a', 'R x a'], 'replicas'],
    ['a replica of an unlisted primary, while its link is down', ['P x', 'R x a', 'r y q'], 'replicas'],
    ['a Cluster', ['C', 'C', 'C'], 'cluster'],
    ['a Cluster node', ['C'], 'cluster'],
    ['sentinels', ['S m', 'S m', '-'], 'sentinels'],
  ])('%s', (_, specs, kind) => {
    expect(classifyTopology(nodes(specs)).kind).toBe(kind)
  })

  test('merges the primary names that the sentinels monitor', () => {
    expect(classifyTopology(nodes(['S m', 'S m,o', 'S']))).toEqual({ kind: 'sentinels', monitoredPrimaries: ['m', 'o'] })
  })
})

describe('reports each node and its role for an inconsistent list', () => {
  test.each([
    ['a sentinel among data nodes', ['S m', 'P x', 'P y'], ['a:1 is a sentinel of m', 'b:1 is a primary', 'c:1 is a primary']],
    [
      'a sentinel among data nodes, one unreachable',
      ['S m', 'P x', '-'],
      ['a:1 is a sentinel of m', 'b:1 is a primary', 'connect ECONNREFUSED c:1'],
    ],
    ['Cluster nodes mixed with other nodes', ['C', 'P x', 'C'], ['a:1 is a Cluster node', 'b:1 is a primary']],
    ['a single replica', ['R x q'], ['a:1 is a replica of q:1']],
    ['replicas without their primary', ['R x q', 'R x q'], ['a:1 is a replica of q:1', 'b:1 is a replica of q:1']],
    ['a replica of another primary', ['P x', 'R x a', 'R y q'], ['c:1 is a replica of q:1']],
    ['two replica sets', ['P x', 'R x a', 'P y', 'R y c'], ['b:1 is a replica of a:1', 'd:1 is a replica of c:1']],
    ['independent primaries, and a replica of one', ['P x', 'P y', 'P z', 'R z c'], ['d:1 is a replica of c:1']],
    ['a promoted replica among independent primaries', ['P x', 'P y x', 'P z'], ['b:1 is a primary', 'are former replicas']],
    ['a primary, and a replica of an unlisted server', ['P x', 'R y q'], ['b:1 is a replica of q:1']],
  ])('%s', (_, specs, expected) => {
    const decision = classifyTopology(nodes(specs))
    expect(decision).toMatchObject({ kind: 'contradiction' })
    for (const text of expected) expect((decision as { reason: string }).reason).toContain(text)
  })
})

describe('reports each node and its error when too few reply', () => {
  test.each([
    [['-'], 'unreachable'],
    [['P x', '-'], 'unreachable'],
    [['-', 'P x', '-'], 'unreachable'],
    [['P x', 'P y', '-', '-'], 'unreachable'],
    [['!'], 'refused'],
    [['!', '!', 'P x'], 'refused'],
    [['!', '-', 'P x'], 'unreachable'],
  ])('%j', (specs, kind) => {
    const decision = classifyTopology(nodes(specs)) as { kind: string; reason: string }
    expect(decision.kind).toBe(kind)
    for (const [i, spec] of specs.entries()) {
      const expected =
        { '-': `connect ECONNREFUSED ${'abcd'[i]}:1`, '!': `${'abcd'[i]}:1: WRONGPASS no` }[spec] ?? `${'abcd'[i]}:1 is a primary`
      expect(decision.reason).toContain(expected)
    }
  })

  test('accepts a single sentinel when one reply is enough', () => {
    expect(classifyTopology(nodes(['-', 'S m', '-']), 1).kind).toBe('sentinels')
  })
})

describe('finding the primary', () => {
  test.each([
    ['the only primary', ['R x b', 'P x', 'R x b'], 1],
    ['none while the primary is unreachable', ['-', 'r x a', 'r x a'], -1],
    ['the primary that has a replica', ['P x', 'P y', 'R y b'], 1],
    ['the primary with more replicas', ['P x', 'P y', 'R y b', 'R x a', 'R y b'], 1],
    ['not a former primary while the new one is unreachable', ['P x', '-', 'r y b'], -1],
    ['the later promoted of two primaries without replicas', ['P x', 'P y x', '-'], 1],
    ['the later promoted of two primaries with equally many replicas', ['P x', 'P y x', 'R x a', 'R y b'], 1],
    ['none of two unrelated primaries', ['P x', 'P y', '-'], -1],
    ['a primary that its replicas know by another name', ['P x', 'R x q', 'R x q'], 0],
  ])('%s', (_, specs, index) => {
    expect(findPrimaryIndex(nodes(specs))).toBe(index)
  })
})

describe('parsing INFO', () => {
  const info = (fields: Record<string, string | number>) =>
    `# Part\r\n${Object.entries(fields)
      .map(([name, value]) => `${name}:${value}\r\n`)
      .join('')}\r\n`
  const zeros = '0'.repeat(40)

  test('a primary', () => {
    const text = info({ redis_mode: 'standalone', role: 'master', master_replid: 'x', master_replid2: zeros, master_repl_offset: 12 })
    expect(parseInfo(text)).toEqual({ ...INFO, replicationIds: ['x'], offset: 12 })
  })

  test('a replica of a primary with an IPv6 address', () => {
    const link = { master_host: '::1', master_port: 7000, master_link_status: 'up', slave_repl_offset: 5, master_repl_offset: 4 }
    const text = info({ server_mode: 'standalone', role: 'slave', ...link, master_replid: 'x', master_replid2: 'y' })
    expect(parseInfo(text)).toEqual({
      ...INFO,
      kind: 'replica',
      replicationIds: ['x', 'y'],
      primaryAddress: '[::1]:7000',
      linkUp: true,
      offset: 5,
    })
  })

  test('a sentinel', () => {
    const text = info({ redis_mode: 'sentinel', sentinel_masters: 2, master0: 'name=m,status=ok', master1: 'name=o,status=ok' })
    expect(parseInfo(text)).toEqual({ ...INFO, kind: 'sentinel', monitoredPrimaries: ['m', 'o'] })
  })

  test('a Cluster node', () => {
    expect(parseInfo(info({ role: 'master', cluster_enabled: 1 })).kind).toBe('cluster')
  })
})
