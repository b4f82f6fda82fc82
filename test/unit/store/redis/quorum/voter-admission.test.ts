import { beforeEach, describe, expect, test } from 'vitest'
import type { QuorumNode } from '../../../../../src/store/redis/quorum/quorum-node.js'
import { VoterAdmission } from '../../../../../src/store/redis/quorum/voter-admission.js'
import { StoreFailure } from '../../../../../src/store/store.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'

/** The lease durations announced to the three servers. */
let announced: string[]
let getReply: () => Promise<unknown>
const PRESENT = ['present', 'run', '30000', '0', '', '', 0]
let admission: VoterAdmission
let clock: FakeClock

beforeEach(() => {
  announced = []
  getReply = async () => PRESENT
  clock = new FakeClock()
  admission = new VoterAdmission('voter', clock)
  const command = (args: string[]) => {
    announced.push(args[5] as string)
    return getReply()
  }
  admission.nodes = ['a', 'b', 'c'].map((label) => ({ label, store: { command } })) as unknown as QuorumNode[]
})

test('does not announce a lease of the default duration', () => {
  expect(admission.announceLease(30_000)).toBeUndefined()
  expect(announced).toEqual([])
})

test('announces a long lease once for many concurrent claims', async () => {
  await Promise.all(Array.from({ length: 100 }, (_, i) => admission.announceLease(60_000 - i)))
  expect(announced).toEqual(['60000', '60000', '60000'])
  expect(admission.announceLease(60_000)).toBeUndefined()
})

test('announces a longer lease separately while another announcement is in flight', async () => {
  await Promise.all([admission.announceLease(60_000), admission.announceLease(90_000), admission.announceLease(70_000)])
  expect(announced).toEqual([...Array(3).fill('60000'), ...Array(3).fill('90000')])
  expect(admission.announceLease(90_000)).toBeUndefined()
})

test('announces a lease again after an hour, even if a shorter one was announced meanwhile', async () => {
  await admission.announceLease(90_000)
  await clock.advance(3_600_000)
  await admission.announceLease(60_000)
  await admission.announceLease(90_000)
  expect(announced).toEqual(['90000', '60000', '90000'].flatMap((lease) => Array(3).fill(lease)))
})

test('repeats a failed announcement for the next claim', async () => {
  getReply = () => Promise.reject(new StoreFailure('unreachable', 'no connection'))
  await expect(admission.announceLease(60_000)).rejects.toMatchObject({ kind: 'unreachable' })
  getReply = async () => PRESENT
  await admission.announceLease(60_000)
  expect(announced).toHaveLength(6)
})

/** Each case lists the voter records of all servers, and admits the first server. null means that a server is unreachable. */
describe('the first of several servers', () => {
  type MockRecord = { state: 'present' | 'former' | 'blank' | 'lost'; maxLeaseMs?: number; idleMs?: number; peers?: string }
  const PRESENT = { state: 'present' } as const
  const BLANK = { state: 'blank' } as const
  const [WAITED, LOST] = [
    { ...BLANK, idleMs: 31_000 },
    { ...BLANK, state: 'lost' },
  ] as const

  /** Admits the first server and returns the writes: the server index, the quarantine duration and the peers. */
  async function admitFirst(records: readonly (MockRecord | null)[], isHolding = false): Promise<string[]> {
    const written: string[] = []
    const admission = new VoterAdmission('voter', new FakeClock(), () => isHolding)
    const nodes = records.map((record, i) => {
      let { peers = '' } = record ?? {}
      const command = async ([name, , , , quarantine, , , , newPeers = '']: string[]) => {
        if (name === 'INFO') return ''
        if (record === null) throw new StoreFailure('unreachable', 'no connection')
        if (quarantine !== '-') written.push(`${i}: ${quarantine} ${newPeers}`)
        else if (newPeers !== '' && peers === '') written.push(`${i}: ${(peers = newPeers)}`)
        const { state, maxLeaseMs = 30_000, idleMs = 0 } = record
        return [state, `n${i}`, `${maxLeaseMs}`, `${idleMs}`, peers, `${maxLeaseMs}:${maxLeaseMs}`, 0]
      }
      return { label: `s${i}`, store: { command } } as unknown as QuorumNode
    })
    admission.nodes = nodes
    await admission.admit(nodes[0] as QuorumNode)
    return written
  }

  test('is admitted with all others when none has a voter record, after each has recorded its peers', async () => {
    const peers = 'all n0 n1 n2'
    const peerWrites = [`0: ${peers}`, `1: ${peers}`, `2: ${peers}`]
    expect(await admitFirst([BLANK, BLANK, BLANK])).toEqual([...peerWrites, `0: 0 ${peers}`, `1: 0 ${peers}`, `2: 0 ${peers}`])
  })

  test('is admitted if another server was initialized together with it, in a set of the same size', async () => {
    expect(await admitFirst([BLANK, { ...PRESENT, peers: 'all n0 n1 n2' }, BLANK])).toEqual(['0: 0 all n0 n1 n2'])
    expect(await admitFirst([BLANK, { ...PRESENT, peers: 'all n0 n1' }, BLANK])).toEqual(['0: 31000 n0 n2'])
    expect(await admitFirst([BLANK, { ...PRESENT, peers: 'n0 n1 n2 n3' }, BLANK])).toEqual(['0: 31000 n0 n2'])
  })

  test.for<[string, (MockRecord | null)[], string[]]>([
    ['one server has a record and one has none', [BLANK, PRESENT, BLANK], ['0: 31000 n0 n2']],
    ['the other servers know of a longer lease', [BLANK, { ...PRESENT, maxLeaseMs: 60_000 }, PRESENT], ['0: 61000 n0']],
    ['a server without a record was notified of a longer lease', [BLANK, PRESENT, { ...BLANK, maxLeaseMs: 60_000 }], ['0: 61000 n0 n2']],
    ['it has had no record for some time', [{ ...BLANK, idleMs: 10_000 }, PRESENT, PRESENT], ['0: 21000 n0']],
    ['it was restarted some time ago', [{ state: 'former', idleMs: 10_000 }, PRESENT, PRESENT], ['0: 21000 n0']],
    ['two of five servers have a record and two have none', [BLANK, PRESENT, PRESENT, BLANK, BLANK], ['0: 31000 n0 n3 n4']],
  ])('is quarantined: %s', async ([, records, written]) => {
    expect(await admitFirst(records)).toEqual(written)
  })

  test.for<[string, (MockRecord | null)[], RegExp]>([
    [
      'one server is unreachable and no reachable server has a record',
      [BLANK, BLANK, null],
      /^s0: NOVOTE until \d{4}-.*Z: it may have lost held locks/,
    ],
    ['one server was notified that a lock is held', [BLANK, LOST, BLANK], /^s0: NOVOTE until \d{4}-/],
    ['another server has recorded different peers', [BLANK, { ...BLANK, peers: 'all n0 n1 n9' }, BLANK], /^s0: NOVOTE until \d{4}-/],
    ['too few servers report the maximum lease', [BLANK, PRESENT, null], /^s0: NOVOTE until 2 other servers report the longest lease/],
    [
      'too few servers report the maximum lease after a restart',
      [{ state: 'former' }, PRESENT, null],
      /^s0: NOVOTE until 2 other servers report the longest lease/,
    ],
    ['it has waited, but too few servers are reachable', [WAITED, null, null, null], /^fewer than 3 of 4 servers responded/],
  ])('is not admitted yet: %s', async ([, records, reason]) => {
    await expect(admitFirst(records)).rejects.toThrow(reason)
  })

  test('is admitted after waiting, once a majority has recorded its peers', async () => {
    expect(await admitFirst([WAITED, BLANK, null])).toEqual(['0: n0 n1', '1: n0 n1', '0: 0 n0 n1'])
    // The other server has already started voting alone, and this server has it recorded as a peer.
    expect(await admitFirst([{ ...WAITED, peers: 'n1 n0' }, PRESENT, null])).toEqual(['0: 0 n0'])
  })

  test('is quarantined before the other servers are queried if locks are held', async () => {
    expect(await admitFirst([BLANK, PRESENT, PRESENT], true)).toEqual(['0: 31000 ', '0: 31000 n0'])
  })

  test('is not modified if its record already says when it may vote', async () => {
    expect(await admitFirst([PRESENT, BLANK, BLANK])).toEqual([])
  })
})
