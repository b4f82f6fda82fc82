/**
 * Compares the clocks of a replica set's members. `replSetGetStatus` needs privileges and has only one member's time, so this reads the
 * replies to the driver's monitoring, which reaches every member with the URL's settings.
 */

import type { Reply } from '../../../../store/mongodb/client.js'
import { waitAtMost } from '../../../../util/async/timeout.js'
import { optionalRequire } from '../../../../util/process/optional-require.js'
import { systemClock } from '../../../../util/time/clock.js'
import { formatDuration } from '../../../args/duration.js'
import { type Finding, note, unchecked, warning } from '../finding.js'

const MAX_SKEW_MS = 1_000
const WAIT_MS = 3_000
const RISK = 'If a member whose clock is ahead is elected or routes requests, leases expire early, and a lock can have two holders.'
const UNREACHED_REMEDY = 'Run doctor where it can reach every member, with a URL that does not set directConnection.'

interface Client {
  readonly options: { readonly directConnection: boolean }
  on(event: 'serverHeartbeatStarted', listener: (event: { connectionId: string }) => void): void
  on(event: 'serverHeartbeatSucceeded', listener: (event: { connectionId: string; reply: Reply }) => void): void
  connect(): Promise<unknown>
  close(): Promise<void>
}

/** How far a member's clock is ahead of the local monotonic clock. The bounds are one request apart. */
interface ClockOffset {
  readonly host: string
  readonly minMs: number
  readonly maxMs: number
}

/** @param hosts the members that can become the primary, or the routers of a sharded cluster */
export async function checkMemberClocks(url: string, hosts: readonly string[]): Promise<Finding[]> {
  if (hosts.length < 2) return []
  const offsets = await readOffsets(url, hosts)
  const unreached = hosts.filter((host) => !offsets.has(host))
  return [...compare([...offsets.values()]), ...unreached.map((host) => unchecked(`the clock of member ${host}`, RISK, UNREACHED_REMEDY))]
}

function compare(offsets: readonly ClockOffset[]): Finding[] {
  if (offsets.length < 2) return []
  const earliest = offsets.reduce((a, b) => (b.maxMs < a.maxMs ? b : a))
  const ahead = offsets.filter(({ minMs }) => minMs - earliest.maxMs >= MAX_SKEW_MS)
  if (ahead.length === 0) return [note(`the clocks of ${offsets.length} members agree`)]
  return ahead.map(({ host, minMs }) => {
    const summary = `the clock of member ${host} is ${formatDuration(minMs - earliest.maxMs)} ahead of that of ${earliest.host}`
    return warning(summary, RISK, 'Synchronize the clocks of all members with NTP.')
  })
}

async function readOffsets(url: string, hosts: readonly string[]): Promise<Map<string, ClockOffset>> {
  const { loaded: driver, error } = optionalRequire<{ MongoClient: new (url: string) => Client }>('mongodb')
  if (driver === undefined) throw error
  // The driver accepts the scheme only in lowercase.
  const client = new driver.MongoClient(url.replace(/^[^:]+/, (scheme) => scheme.toLowerCase()))
  const sentMs = new Map<string, number>()
  const offsets = new Map<string, ClockOffset>()
  client.on('serverHeartbeatStarted', ({ connectionId }) => sentMs.set(connectionId, systemClock.now()))
  const measured = new Promise<void>((resolve) => {
    client.on('serverHeartbeatSucceeded', ({ connectionId, reply: { me: host = connectionId, localTime } }) => {
      // The server delays the replies after the first.
      if (!hosts.includes(host) || offsets.has(host)) return
      const timeMs = Number(localTime)
      offsets.set(host, { host, minMs: timeMs - systemClock.now(), maxMs: timeMs - (sentMs.get(connectionId) as number) })
      if (offsets.size === hosts.length || client.options.directConnection) resolve()
    })
  })
  await waitAtMost(WAIT_MS, systemClock, Promise.all([client.connect(), measured]))
  await client.close()
  return offsets
}
