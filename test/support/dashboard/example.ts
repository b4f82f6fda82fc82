/** Sample data of a busy system, for the dashboard screenshot in the documentation. */

import type { ListReply, LockListRow } from '../../../src/dashboard/reply.js'
import type { LockInfo } from '../../../src/index.js'

const SECOND_MS = 1_000
const MINUTE_MS = 60 * SECOND_MS
/** Length of the history, in polls one second apart. */
const POLL_COUNT = 60

const LIMITER = {
  calls: 20,
  maxCalls: 20,
  weight: 0,
  maxWeight: undefined,
  slots: 0,
  concurrency: undefined,
  waiting: 12,
  pausedMs: 0,
  retryAfterMs: 52 * SECOND_MS,
  nextStartMs: 44 * SECOND_MS,
}

/** Invented values in the real format. */
const ROWS: readonly LockListRow[] = [
  { name: 'llm', holder: undefined, holders: 0, usage: '20 of 20 calls', waiting: 12, waitedMs: 16 * SECOND_MS, rateLimiter: LIMITER },
  row(
    'invoice:8841',
    'billing',
    'web-3',
    4127,
    108,
    { customer: '1042', step: 'pdf' },
    { waiting: 9, waitedMs: 31 * SECOND_MS, isStalled: true },
  ),
  withHolder({ owner: 'run-42' }, row('cart:7', 'checkout', 'worker-1', 640, 12, undefined, { waiting: 3, waitedMs: 9 * SECOND_MS })),
  row('encoders', 'media', 'worker-2', 977, 216, undefined, { holders: 5, usage: '5 of 5 permits', waiting: 2, waitedMs: 22 * SECOND_MS }),
  row('cron:nightly-report', 'cron', 'worker-2', 350, 420, { date: '2026-05-04' }),
  withHolder({ isLeader: true }, row('leader:scheduler', 'scheduler', 'worker-1', 212, 1_100)),
  row('import:prices', 'catalogue', 'worker-4', 1288, 64, { file: 'prices-0504.csv' }),
  ...Array.from({ length: 10 }, (_, i) => row(`customer:${1042 + i}`, 'web', `web-${(i % 3) + 1}`, 4100 + i, 2 + i)),
]

function row(
  name: string,
  label: string,
  host: string,
  pid: number,
  heldSeconds: number,
  metadata?: LockInfo['metadata'],
  overrides: Partial<LockListRow> = {},
): LockListRow {
  const holder = { name, label, host, pid, metadata, heldMs: heldSeconds * SECOND_MS } as LockInfo
  return { name, holder, holders: 1, waiting: 0, waitedMs: 0, ...overrides }
}

function withHolder(fields: Partial<LockInfo>, entry: LockListRow): LockListRow {
  return { ...entry, holder: { ...(entry.holder as LockInfo), ...fields } }
}

const sumField = (field: 'holders' | 'waiting'): number => ROWS.reduce((sum, entry) => sum + entry[field], 0)

/** Returns the reply that the dashboard handler would send. */
export function exampleReply(): ListReply {
  const [held, waiting] = [sumField('holders'), sumField('waiting')]
  const history = Array.from({ length: POLL_COUNT + 1 }, (_, i): ListReply['history'][number] => {
    const past = Math.sin((i / POLL_COUNT) * Math.PI)
    return [MINUTE_MS - i * SECOND_MS, held - Math.round(5 * past + (i % 3 === 1 ? 1 : 0)), waiting - Math.round(9 * past ** 2)]
  })
  const common = {
    allowRelease: false,
    store: 'Redis redis.internal:6379, prefix "lock:"',
    problem: undefined,
    isLoading: false,
    snapshotId: 1,
    ageMs: 0,
    nextInMs: SECOND_MS,
  }
  return { ...common, names: ROWS.length, found: ROWS.length, rows: ROWS, history }
}
