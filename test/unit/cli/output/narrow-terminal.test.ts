/** In a terminal of 80 columns, the values that a remedy needs are whole. */

import { describe, expect, test } from 'vitest'
import { note, observation, unchecked, warning } from '../../../../src/cli/commands/doctor/finding.js'
import { formatFinding } from '../../../../src/cli/commands/doctor/format-finding.js'
import { formatDetails, formatLockTable } from '../../../../src/cli/commands/list.js'
import type { LockInfo } from '../../../../src/index.js'

const TERMINAL = { isTTY: false, columns: 80 }
const TOKEN = 1798673909081888
const HOSTS = ['web', 'invoicing-7d9f8b6c5d-x2k4p', 'invoicing-7d9f8b6c5d-x2k4p.eu-west-1.compute.internal']
const NAMES = ['a', 'tenant:0198c5f2-7b1e-7c3a-9d4f-2a6b8e0c1d35:invoice']

const expectToFit = (lines: readonly string[]) => expect(lines.filter((line) => line.length > TERMINAL.columns)).toEqual([])

describe.each(HOSTS.flatMap((host) => NAMES.map((name) => [host, name])))('with the host %s and the name %s', (host, name) => {
  const entry = { name, mode: 'shared', permits: 2, limit: 3, clientId: 'one', label: 'invoicing', host } as const
  const held: LockInfo[] = [{ ...entry, pid: 41270, heldMs: 61_000, expiresInMs: 29_000, fencingToken: TOKEN, metadata: { amount: '100' } }]
  const pending: LockInfo[] = [{ ...entry, pid: 41271, position: 1, waitingMs: 1_000, claims: 12, priority: 5 }]

  test('the details have the token, the permits and each process', () => {
    const lines = formatDetails({ name, held, pending }, TERMINAL)
    expectToFit(lines)
    for (const value of [name, `${TOKEN}`, '29s', '2 of 3', `${host}:41270`, `${host}:41271`]) expect(lines.join('\n')).toContain(value)
  })

  test('a long state does not push the process out of the terminal', () => {
    const mutex = (info: LockInfo): LockInfo => ({ ...info, mode: 'exclusive', permits: 1, limit: 1, claims: 2 })
    expectToFit(formatDetails({ name, held: held.map(mutex), pending: pending.map(mutex) }, TERMINAL))
  })

  test('the list has each name and process', () => {
    const groups = [`${name}:1:pdf`, `${name}:2:pdf`].map((name) => ({ name, held, pending }))
    const [header = [], ...rows] = formatLockTable(groups, TERMINAL)
    expectToFit([...header, ...rows.flat()])
    for (const [i, lines] of rows.entries()) {
      expect(lines[0]).toContain(groups[i]!.name)
      expect(lines.join('\n')).toContain(`${host}:41270`)
    }
  })
})

describe('a finding of doctor', () => {
  const RISK = 'A failover can lose recent locks, and other processes can then acquire them while their holders are still running.'

  test.each([
    ['To release it now:', "halocksmith release --url redis://cache.eu-west-1.example:6379 --holder 1798673909081888 'a b'"],
    ['Have an administrator run:', 'GRANT SELECT ON pg_stat_replication, pg_replication_slots TO a_role_with_a_long_name'],
    ['Use another directory, or run as root:', 'chmod o+x /srv/deploy && install -d -o 1000 /srv/deploy/applications/shop/locks'],
  ])('is wrapped, except for the command after "%s"', (advice, command) => {
    const lines = formatFinding(warning(RISK, RISK, `${advice} ${command}`), TERMINAL).split('\n')
    expect(lines.pop()?.trim()).toBe(command)
    expectToFit(lines)
    expect(lines.join(' ').replace(/ +/g, ' ')).toBe(`warning ${RISK} ${RISK} ${advice}`)
  })

  test('is not wrapped in a pipe', () => {
    expect(formatFinding(note(RISK), { isTTY: false, columns: Number.POSITIVE_INFINITY })).toBe(`ok       ${RISK}`)
  })

  test('has the label "skipped" only if a check did not run', () => {
    expect(formatFinding(unchecked('a', 'b', 'c'), TERMINAL)).toMatch(/^skipped {2}could not check a\n/)
    expect(formatFinding(observation('a', 'b', 'c'), TERMINAL)).toMatch(/^note {5}a\n/)
  })
})
