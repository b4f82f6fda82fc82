import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, lchownSync, lstatSync, readdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { filterProcessFiles, MARKER_FILE } from '../../../src/store/sqlite/directory/file-names.js'
import { PeerSockets } from '../../../src/store/sqlite/peers/peer-sockets.js'
import { spawnLockWorkers, useFileLocksmiths } from '../../support/file/locks.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { LockWorker, spawnLockWorker } from '../../support/processes/lock-worker.js'
import { useWorkers } from '../../support/processes/processes.js'
import { unpackRelease, V3_5_3 } from '../../support/released.js'
import { until } from '../../support/util/until.js'

/** The sockets in /tmp, and the cases in which they move into the lock directory. */

const createLocksmith = useFileLocksmiths()
const spawnWorker = useWorkers()

let dir: string
beforeEach(() => {
  dir = createTempDir()
})

const listFiles = (suffix: string) => readdirSync(dir).flatMap((name) => (name.endsWith(suffix) ? [join(dir, name)] : []))
const isSocket = (path: string) => lstatSync(path, { throwIfNoEntry: false })?.isSocket() === true
const listMarkerAndRequests = () => readdirSync(dir).filter((name) => name.startsWith(MARKER_FILE))
const noop = () => {}

async function startHolder(): Promise<{ holder: LockWorker; link: string; socket: string }> {
  const [holder] = (await spawnLockWorkers(dir, 1)) as [LockWorker]
  await holder.acquire({ name: 'k', handle: 'mine' })
  const [link] = listFiles('.sock') as [string]
  return { holder, link, socket: readlinkSync(link) }
}

/** To other processes, this has the same effect as a holder that reads its own liveness file. */
function unlockLivenessFile(link: string): void {
  const file = link.replace(/sock$/, 'life')
  rmSync(file)
  writeFileSync(file, '')
}

function createSockets(id: string): PeerSockets {
  const sockets = new PeerSockets(dir, id, noop, noop)
  onTestFinished(() => sockets.close(true))
  return sockets
}

test.each(['exits', 'exits with a lock', 'is killed'])('no socket remains after its process %s', async (how) => {
  const { holder, socket } = await startHolder()
  expect(isSocket(socket)).toBe(true)
  if (how === 'exits') {
    await holder.release('mine')
    holder.exit()
  } else {
    if (how === 'is killed') await holder.process.kill()
    else holder.exit()
    await createLocksmith(dir).acquire('k')
  }
  await until(() => !existsSync(socket))
  expect(listMarkerAndRequests()).toEqual([])
})

test('a holder without a file lock recreates its deleted socket, and keeps its lock', async () => {
  const { holder, link, socket } = await startHolder()
  await holder.process.pause()
  unlockLivenessFile(link)
  rmSync(socket)
  const attempt = createLocksmith(dir).tryAcquire('k')
  await until(() => listMarkerAndRequests().length > 0)
  holder.process.resume()
  expect(await attempt).toBeNull()
  expect(isSocket(socket)).toBe(true)
  expect(await holder.release('mine')).toMatchObject({ released: true })
})

test('a holder that is stopped for too long without a file lock and a socket detects its loss', async () => {
  const { holder, link, socket } = await startHolder()
  await holder.process.pause()
  unlockLivenessFile(link)
  rmSync(socket)
  await createLocksmith(dir).acquire('k')
  holder.process.resume()
  expect((await holder.waitForLoss('mine')).error.code).toBe('LOCK_LOST')
})

test('after a reboot has emptied /tmp, the lock is free and sockets stay external', async () => {
  const { holder, socket } = await startHolder()
  await holder.process.kill()
  rmSync(socket)
  expect(await createLocksmith(dir).tryAcquire('k')).not.toBeNull()
  expect(listMarkerAndRequests()).toEqual([])
})

test('a process of 3.5.3 follows the link to a holder without a file lock', async () => {
  unlockLivenessFile((await startHolder()).link)
  const older = await spawnLockWorker({ locksmith: { url: `file:${dir}` }, module: unpackRelease(V3_5_3) })
  expect(await older.tryAcquire({ name: 'k' })).toBeNull()
  expect(filterProcessFiles(readdirSync(dir))).toHaveLength(4)
})

test.each([
  ['700', '600'],
  ['770', '660'],
])('a directory with mode %s has sockets with mode %s', (dirMode, socketMode) => {
  chmodSync(dir, Number.parseInt(dirMode, 8))
  createSockets('own').listen(noop)
  expect((lstatSync(readlinkSync(join(dir, 'own.sock'))).mode & 0o777).toString(8)).toBe(socketMode)
})

test("does not trust another user's socket with the same name", async ({ skip }) => {
  skip(process.getuid?.() !== 0, 'not applicable: needs root')
  createSockets('peer').listen(noop)
  expect(await createSockets('own').getStatus('peer')).toBe('listening')
  lchownSync(readlinkSync(join(dir, 'peer.sock')), 52_004, 52_004)
  expect(await createSockets('own').getStatus('peer')).toBe('unknown')
})

test('all processes move their sockets into the directory when one of them is asked to', async () => {
  const [first, second] = [await startHolder(), createLocksmith(dir)]
  await second.acquire('other')
  writeFileSync(first.link.replace(/([^/]+)\.sock$/, `${MARKER_FILE}-$1`), '')
  await until(() => listFiles('.sock').filter(isSocket).length === 2)
  expect(existsSync(first.socket)).toBe(false)
  expect(listMarkerAndRequests()).toEqual([MARKER_FILE])
  expect(await first.holder.release('mine')).toMatchObject({ released: true })
})

describe('a container with its own /tmp', () => {
  beforeEach(({ skip }) => {
    try {
      execFileSync('unshare', ['--pid', '--fork', '--mount', '--mount-proc', '--net', 'true'], { stdio: 'pipe' })
    } catch (error) {
      skip(`not applicable: cannot create namespaces: ${error}`)
    }
  })

  test('keeps its socket in the volume, and does not take the lock of a host process without a file lock', async () => {
    const { holder, link } = await startHolder()
    unlockLivenessFile(link)
    // The project and Node.js may themselves be in /tmp, so they and the mount point are first added to the new /tmp.
    const tmp = createTempDir('tmp')
    const neededDirs = [process.cwd(), join(process.execPath, '../..')].map((path) => relative('/tmp', path))
    const projectBinds = neededDirs.filter((path) => !path.startsWith('..')).map((path) => [join('/tmp', path), join(tmp, path)] as const)
    execFileSync('mkdir', ['-p', join(tmp, 'volume'), ...projectBinds.map(([, target]) => target)])
    const binds = [[dir, join(tmp, 'volume')], ...projectBinds, [tmp, '/tmp']]
    const program = new URL('../../support/file/container.mjs', import.meta.url)
    const container = new LockWorker(spawnWorker(program, { locksmith: { url: `file:${join('/tmp', 'volume')}` }, binds }))
    await container.process.next('ready')
    expect(await container.tryAcquire({ name: 'k' })).toBeNull()
    await until(() => listFiles('.sock').filter(isSocket).length === 2)
    expect(await holder.release('mine')).toMatchObject({ released: true })
  })
})
