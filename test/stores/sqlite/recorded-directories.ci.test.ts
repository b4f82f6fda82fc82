import { once } from 'node:events'
import { readdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { uptime } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { brotliDecompressSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { createTempDir } from '../../support/file/temp-dir.js'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { useWorkers } from '../../support/processes/processes.js'
import { until } from '../../support/util/until.js'

/** The current version opens whole directories as earlier builds left them. Its process gets the clocks of the recording. */

const spawnWorker = useWorkers()
const clocks = useMachineClocks()

const RECORDINGS_DIR = new URL('../../released/directories/', import.meta.url)
const USER = new URL('../../support/file/recorded-directory-user.mjs', import.meta.url)
/** The recordings were made with this preload. */
const RECORDED_BOOT_ID = ['--require', fileURLToPath(new URL('../../support/file/other-boot-id.cjs', import.meta.url))]
const MINUTE_MS = 60_000
const DAY_MS = 86_400_000

interface Clocks {
  readonly wallMs: number
  readonly monotonicMs: number
  readonly uptimeMs: number
}

interface Recording {
  /** When the last process had ended. */
  readonly clocks: Clocks
  readonly serialized: string
  /** `cart` is that of a lock with an owner, in the builds that have those and the rate limiter. */
  readonly tokens: { readonly given: number; readonly cart?: number; readonly last: number }
  readonly entries: readonly { readonly name: string; readonly type: 'file' | 'link' | 'socket'; readonly content?: string }[]
}

/** Each is a minute after the recording. `dateErrorMs` is how far the system clock is ahead. */
const SITUATIONS = {
  closed: [
    { situation: 'with the date set ahead', hasRebooted: false, dateErrorMs: DAY_MS },
    { situation: 'after a reboot', hasRebooted: true, dateErrorMs: 0 },
  ],
  crashed: [
    { situation: 'without a reboot', hasRebooted: false, dateErrorMs: 0 },
    { situation: 'after a reboot, with a date that is behind', hasRebooted: true, dateErrorMs: -DAY_MS },
  ],
}

const RECORDINGS = readdirSync(RECORDINGS_DIR)
  .filter((file) => file.endsWith('.sqlite.json'))
  .flatMap((file) => {
    const byEnd: Record<keyof typeof SITUATIONS, Recording> = JSON.parse(readFileSync(new URL(file, RECORDINGS_DIR), 'utf8'))
    return (['closed', 'crashed'] as const).map((end) => ({ ...byEnd[end], commit: file.split('.')[0], end }))
  })

async function restoreDirectory({ entries }: Recording): Promise<string> {
  const dir = createTempDir()
  for (const { name, type, content = '' } of entries) {
    const path = join(dir, name)
    if (type === 'file') writeFileSync(path, brotliDecompressSync(Buffer.from(content, 'base64')))
    if (type === 'link') symlinkSync(join('/tmp', content), path)
    if (type === 'socket') await createAbandonedSocket(path)
  }
  return dir
}

/** Closing a server deletes only the path that it was bound to. */
async function createAbandonedSocket(path: string): Promise<void> {
  const server = createServer().listen(`${path}~`)
  await once(server, 'listening')
  renameSync(`${path}~`, path)
  await once(server.close(), 'close')
}

function setClocks({ wallMs, monotonicMs, uptimeMs }: Clocks): void {
  const paused = Math.round(uptime() * 1_000) - uptimeMs
  const slept = Number(process.hrtime.bigint() / 1_000_000n) - paused - monotonicMs
  clocks.set({ wall: wallMs - Date.now(), paused, slept })
}

test('the first two formats and the last release are recorded, also with a WAL', () => {
  const withWal = RECORDINGS.filter(({ entries }) => entries.some(({ name }) => name === 'locks.db-wal'))
  expect(withWal.map(({ commit }) => commit)).toEqual(expect.arrayContaining(['28a67e6', '4ea823e', 'e9e779b']))
})

describe.each(RECORDINGS)('a directory in which $commit has $end', (recording) => {
  const { serialized, tokens, entries } = recording
  const hasOwners = tokens.cart !== undefined

  test.each(SITUATIONS[recording.end])('has all its data $situation', async ({ hasRebooted, dateErrorMs }) => {
    const dir = await restoreDirectory(recording)
    const { wallMs, monotonicMs, uptimeMs } = hasRebooted ? { ...recording.clocks, monotonicMs: 0, uptimeMs: 0 } : recording.clocks
    setClocks({ wallMs: wallMs + MINUTE_MS + dateErrorMs, monotonicMs: monotonicMs + MINUTE_MS, uptimeMs: uptimeMs + MINUTE_MS })
    const user = spawnWorker(USER, { dir, serialized, hasOwners }, { env: clocks.env, execArgv: hasRebooted ? [] : RECORDED_BOOT_ID })
    const { found } = await user.next('found')

    // The leases were an hour long.
    const lease = { isFree: false, expiresInMs: expect.toSatisfy((ms) => ms > 57 * MINUTE_MS && ms < 60 * MINUTE_MS + 1_000) }
    expect(found.nextToken).toBeGreaterThan(tokens.last)
    expect(found.result).toEqual({ at: new Date(5), ids: new Set([1n]) })
    expect(found).toMatchObject({
      given: { ...lease, fencingToken: tokens.given, label: 'recorder', metadata: { job: '7' } },
      restoredGiven: { fencingToken: tokens.given, released: true },
      heldIsFree: true,
      ...(hasOwners && {
        cart: { ...lease, fencingToken: tokens.cart, owner: 'run-1' },
        restoredCart: { fencingToken: tokens.cart, released: true },
        quota: { ranWith21: false, ranWith20: true },
      }),
    })

    const leftovers = entries.map(({ name }) => name).filter((name) => /\.(life|sock)$/.test(name))
    await until(() => readdirSync(dir).every((name) => !leftovers.includes(name)), {
      description: "the crashed process's files are deleted",
    })
  })
})
