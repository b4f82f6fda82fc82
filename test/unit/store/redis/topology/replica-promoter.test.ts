import { describe, expect, test } from 'vitest'
import { ClientError } from '../../../../../src/store/redis/clients/client.js'
import type { NodeInfo, ProbeResult } from '../../../../../src/store/redis/topology/probe.js'
import { choosePromotionCandidate, findDetachedNodes } from '../../../../../src/store/redis/topology/replica-promoter.js'

const INFO: NodeInfo = {
  kind: 'primary',
  replicationIds: [],
  primaryAddress: undefined,
  linkUp: false,
  offset: 0,
  promotable: true,
  monitoredPrimaries: [],
}

function unreachable(label: string): ProbeResult {
  return { label, reply: new ClientError('CONNECTION', 'connect ECONNREFUSED') }
}

function primary(label: string, ...replicationIds: string[]): ProbeResult {
  return { label, reply: { ...INFO, replicationIds } }
}

/** A replica of `a:1` whose link is down. */
function replica(label: string, offset: number, overrides: Partial<NodeInfo> = {}): ProbeResult {
  return { label, reply: { ...INFO, kind: 'replica', replicationIds: ['x'], primaryAddress: 'a:1', offset, ...overrides } }
}

describe('choosing the replica to promote', () => {
  test.each<[string, ProbeResult[], string | undefined]>([
    ['the replica with the largest offset', [unreachable('a:1'), replica('b:1', 5), replica('c:1', 7)], 'c:1'],
    ['the first by address if the offsets are equal', [unreachable('a:1'), replica('c:1', 5), replica('b:1', 5)], 'b:1'],
    [
      'not a replica that is configured as ineligible',
      [unreachable('a:1'), replica('b:1', 7, { promotable: false }), replica('c:1', 5)],
      'c:1',
    ],
    [
      'not a replica with another replication ID, whatever its offset',
      [unreachable('a:1'), replica('b:1', 9, { replicationIds: ['y'] }), replica('c:1', 5), replica('d:1', 5)],
      'c:1',
    ],
    ['a replica that was already promoted', [unreachable('a:1'), primary('b:1', 'y', 'x'), replica('c:1', 7)], 'b:1'],
    ['not an unrelated primary', [unreachable('a:1'), primary('b:1', 'y'), replica('c:1', 7)], 'c:1'],
    [
      'none while a replica is linked to the primary',
      [unreachable('a:1'), replica('b:1', 5), replica('c:1', 7, { linkUp: true })],
      undefined,
    ],
    [
      'a member of a replication cycle, which has no primary',
      [
        unreachable('c:1'),
        replica('a:1', 5, { primaryAddress: 'b:1', linkUp: true }),
        replica('b:1', 7, { primaryAddress: 'a:1', linkUp: true }),
      ],
      'b:1',
    ],
    [
      'none while a replica chain is linked to the primary',
      [replica('b:1', 5, { linkUp: true }), replica('c:1', 7, { primaryAddress: 'b:1', linkUp: true })],
      undefined,
    ],
    ['none if there is no replica', [unreachable('a:1'), primary('b:1', 'y')], undefined],
  ])('%s', (_, results, expected) => {
    expect(choosePromotionCandidate(results)?.label).toBe(expected)
  })
})

describe('choosing the nodes to reattach to the primary', () => {
  const follower = (label: string) => replica(label, 0, { primaryAddress: 'b:1', linkUp: true })

  test.each<[string, ProbeResult[], string[]]>([
    ['a former primary', [primary('a:1', 'x'), primary('b:1', 'y', 'x'), follower('c:1')], ['a:1']],
    [
      'a replica of an unreachable node',
      [unreachable('a:1'), primary('b:1', 'y', 'x'), follower('c:1'), replica('d:1', 5), follower('e:1')],
      ['d:1'],
    ],
    [
      'not a replica that is still connecting',
      [unreachable('a:1'), primary('b:1', 'y', 'x'), follower('c:1'), replica('d:1', 5, { primaryAddress: 'b:1' })],
      [],
    ],
    [
      'not a replica of another node in the set',
      [unreachable('a:1'), primary('b:1', 'y'), follower('c:1'), replica('d:1', 5, { primaryAddress: 'c:1', linkUp: true })],
      [],
    ],
    [
      'not a replica of an unlisted server',
      [unreachable('a:1'), primary('b:1', 'y'), follower('c:1'), replica('d:1', 5, { primaryAddress: 'q:1' })],
      [],
    ],
    ['none until a majority agrees', [primary('a:1', 'x'), primary('b:1', 'y', 'x'), unreachable('c:1')], []],
    ['not an unreachable node', [unreachable('a:1'), primary('b:1', 'y', 'x'), follower('c:1')], []],
  ])('%s', (_, results, expected) => {
    expect(findDetachedNodes(results, results[1] as ProbeResult).map(({ label }) => label)).toEqual(expected)
  })
})
