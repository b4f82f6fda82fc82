/** A file server and two clients in one kernel, and Node.js processes on those clients. */

import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, beforeEach, onTestFinished } from 'vitest'
import type { Holder, LockOptions } from '../../../src/lockfile/index.js'
import { Kernel, KernelUnavailableError } from './kernel.js'

export interface FileSystem {
  /** The suffix of the server's functions in `guest/machines.sh`. */
  readonly protocol: 'nfs' | 'smb'
  readonly mountOptions: string
  /** Samba rounds all times to seconds if those of the shared directory have no fractions, as after `mkfs`. */
  readonly roundsTimes?: boolean
}

const CLIENTS = ['alpha', 'beta'] as const
type Client = (typeof CLIENTS)[number]

/** The operations of `guest/locker.mjs`. */
interface Operations {
  tryLock(file: string, options: LockOptions): boolean
  hasOwnerFile(file: string): boolean
  identify(): { pid: number; hostname: string }
  release(file: string): void
  setMetadata(file: string, metadata: unknown): void
  check(file: string, options: LockOptions): boolean
  getHolder(file: string, options: LockOptions): Holder | null
  getLosses(): string[]
  count(file: string, options: LockOptions, counter: string, times: number): void
  tryLockWithStaleListings(file: string, options: LockOptions, dir: string, serverDir: string): { isAcquired: boolean; errnos: number[] }
  useSqliteStore(dir: string): void
}

export interface Locker {
  call<Name extends keyof Operations>(name: Name, ...args: Parameters<Operations[Name]>): Promise<ReturnType<Operations[Name]>>
  kill(): Promise<unknown>
}

const PACKAGE_DIR = fileURLToPath(new URL('../../..', import.meta.url))
/** These only catch hangs. The first run downloads the packages, and each system call of the guest is slow. */
const SETUP_TIMEOUT_MS = 1_200_000
export const TEST_TIMEOUT_MS = 600_000

export class Network {
  kernel!: Kernel
  /** An empty directory for each test: its path on the clients, and on the server. */
  dir = ''
  serverDir = ''

  /** Registers the hooks of a suite. If the kernel cannot start, they skip its tests with the reason. */
  constructor(readonly fileSystem: FileSystem) {
    let skipNote: string | undefined
    let testCount = 0
    beforeAll(async () => {
      try {
        await this.#start()
      } catch (error) {
        if (!(error instanceof KernelUnavailableError)) throw error
        skipNote = error.message
      }
    }, SETUP_TIMEOUT_MS)
    afterAll(() => this.kernel?.stop(), SETUP_TIMEOUT_MS)
    beforeEach(async ({ skip }) => {
      if (skipNote) skip(skipNote)
      testCount++
      this.dir = `/run/share/${testCount}`
      this.serverDir = `/run/export/${testCount}`
      for (const client of CLIENTS) await this.kernel.run('on', client, 'mkdir', '-p', this.dir)
    }, TEST_TIMEOUT_MS)
  }

  /** Starts a process, which is killed when the test finishes. */
  async startLocker(client: Client, library: 'halocksmith/lockfile' | 'proper-lockfile' = 'halocksmith/lockfile'): Promise<Locker> {
    const pending: ((reply: { result?: any; error?: { message: string } }) => void)[] = []
    const command = ['on', client, process.execPath, '/run/guest/locker.mjs', PACKAGE_DIR, library]
    const { exited, writeLine, kill } = this.kernel.spawn(command, (line) => pending.shift()?.(JSON.parse(line)))
    onTestFinished(async () => void (await kill()), TEST_TIMEOUT_MS)
    const call: Locker['call'] = (...request) =>
      new Promise((resolve, reject) => {
        pending.push(({ result, error }) => (error ? reject(Object.assign(new Error(error.message), error)) : resolve(result)))
        void exited.then(({ status, stderr }) => reject(new Error(`the process on ${client} ended with ${status}: ${stderr}`)))
        writeLine(JSON.stringify(request))
      })
    await call('identify')
    return { call, kill }
  }

  /** The entries of the test's directory, as the server has them. */
  list(): Promise<string[]> {
    return this.kernel.run('ls', '-A', this.serverDir)
  }

  /** Stops the server, and starts it again when `during` has ended. */
  async restartServer(during: () => Promise<unknown>): Promise<void> {
    await this.kernel.run(`stop_${this.fileSystem.protocol}`)
    try {
      await during()
    } finally {
      await this.kernel.run(`start_${this.fileSystem.protocol}`)
    }
  }

  async #start(): Promise<void> {
    const { protocol, mountOptions, roundsTimes } = this.fileSystem
    this.kernel = await Kernel.start()
    for (const [index, client] of CLIENTS.entries()) await this.kernel.run('add_client', client, `${index}`)
    if (!roundsTimes) await this.kernel.run('touch', '/run/export')
    await this.kernel.run(`install_${protocol}`)
    await this.kernel.run(`start_${protocol}`)
    for (const client of CLIENTS) await this.kernel.run('on', client, '/run/guest/machines.sh', `mount_${protocol}`, mountOptions)
    // An NFS 4 server that has just started delays this until its grace period is over.
    await this.kernel.run('on', CLIENTS[0], 'touch', '/run/share/ready')
  }
}
