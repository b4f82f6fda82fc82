/** Debian's user-mode Linux: a kernel that runs as a process. It needs no root, has no link to the host's network, and cannot write the host's files. */

import { type ChildProcess, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { cached } from '../../support/install.js'
import { unpackPackages } from '../../support/servers/unpack-packages.mjs'

const PACKAGES = [
  ...['user-mode-linux', 'kmod', 'iproute2', 'e2fsprogs', 'netbase', 'libtirpc-common'],
  ...['nfs-kernel-server', 'nfs-common', 'rpcbind', 'samba', 'samba-common-bin', 'samba-libs', 'samba-vfs-modules'],
]
const CACHE = fileURLToPath(new URL('../../../node_modules/.cache/halocksmith', import.meta.url))
const INIT = fileURLToPath(new URL('guest/init.sh', import.meta.url))
const DISK_BYTES = 128 * 2 ** 20
const UNPACK_TIMEOUT_MS = 600_000
const BOOT_TIMEOUT_MS = 300_000

/** This machine cannot run the kernel. Any other error is a fault of the tests. */
export class KernelUnavailableError extends Error {}

interface Exit {
  /** The exit code or the signal. */
  readonly status: number | string
  readonly stderr: string
}

export interface GuestProcess {
  readonly exited: Promise<Exit>
  writeLine(line: string): void
  kill(): Promise<Exit>
}

export class Kernel {
  readonly #dir = mkdtempSync(join(tmpdir(), 'halocksmith-kernel-'))
  readonly #child: ChildProcess
  readonly #closed: Promise<unknown>
  readonly #pidFile: string
  readonly #processes = new Map<number, { onLine(line: string): void; onExit(exit: Exit): void }>()
  #nextId = 0
  #log = ''

  /** @throws KernelUnavailableError */
  static async start(): Promise<Kernel> {
    const kernel = new Kernel(await unpack())
    try {
      await kernel.#connect()
      return kernel
    } catch (error) {
      await kernel.stop()
      throw error
    }
  }

  private constructor(packagesDir: string) {
    const disk = join(this.#dir, 'disk')
    writeFileSync(disk, '')
    truncateSync(disk, DISK_BYTES)
    const args = [
      ...['mem=1536M', 'rootfstype=hostfs', 'ro', 'quiet', `ubda=${disk}`, `uml_dir=${this.#dir}`],
      // The first console has the kernel's messages, and the second one those of `guest/relay.mjs`.
      ...['con=null', 'con0=null,fd:1', 'con1=fd:3,fd:4'],
      ...[`init="${INIT}"`, `PACKAGES="${packagesDir}"`, `NODE="${process.execPath}"`],
    ]
    // With `--pdeathsig`, the kernel also ends if this process is killed.
    this.#child = spawn('setpriv', ['--pdeathsig', 'TERM', join(packagesDir, 'usr/bin/linux.uml'), ...args], {
      detached: true,
      // The kernel keeps its memory in a file, which it deletes at once.
      env: { PATH: process.env.PATH, TMPDIR: '/dev/shm' },
      stdio: ['ignore', 'pipe', 'pipe', 'pipe', 'pipe'],
    })
    for (const stream of [this.#child.stdout, this.#child.stderr]) stream?.on('data', (text) => (this.#log += text))
    for (const emitter of [this.#child, this.#child.stdio[3]]) emitter?.on('error', (error: Error) => (this.#log += `${error.message}\n`))
    this.#closed = new Promise((resolve) => this.#child.once('close', resolve))
    // global-setup.ts reports a kernel that is left running.
    this.#pidFile = join(process.env.HALOCKSMITH_RUN_DIR ?? this.#dir, `kernel-${this.#child.pid}.pid`)
    writeFileSync(this.#pidFile, `${this.#child.pid}`)
  }

  /** Calls a function of `guest/machines.sh`, or any program. */
  spawn(command: readonly string[], onLine: (line: string) => void): GuestProcess {
    const id = this.#nextId++
    const exited = new Promise<Exit>((onExit) => {
      this.#processes.set(id, { onLine, onExit })
      void this.#closed.then(() => onExit({ status: 'the end of the kernel', stderr: this.#log }))
    })
    const send = (message: object) => (this.#child.stdio[3] as Writable).write(`${JSON.stringify({ id, ...message })}\n`)
    send({ command: ['/run/guest/machines.sh', ...command] })
    return {
      exited,
      writeLine: (line) => void send({ line }),
      kill() {
        send({ signal: 'SIGKILL' })
        return exited
      },
    }
  }

  /** Resolves to the lines of the output. @throws Error the command failed */
  async run(...command: readonly string[]): Promise<string[]> {
    const lines: string[] = []
    const { status, stderr } = await this.spawn(command, (line) => lines.push(line)).exited
    if (status !== 0) throw new Error(`${command.join(' ')} ended with ${status}: ${[stderr, ...lines].join('\n')}`)
    return lines
  }

  /** Kills the kernel's process group, which has a process for each process of the guest. */
  async stop(): Promise<void> {
    try {
      if (this.#child.pid) process.kill(-this.#child.pid, 'SIGKILL')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
    }
    await this.#closed
    for (const path of [this.#pidFile, this.#dir]) rmSync(path, { recursive: true, force: true })
  }

  /** Resolves when the relay has started. */
  #connect(): Promise<void> {
    return new Promise((resolve, reject) => {
      const fail = (problem: string) => {
        // `guest/init.sh` prints this line first, so the kernel works.
        if (this.#log.includes('init has started')) return reject(new Error(`the guest ${problem}:\n${this.#log}`))
        const lines = this.#log.trim().split(/\r?\n/)
        const reason = lines.find((line) => /panic|failed|not permitted/i.test(line)) ?? lines.at(-1)
        reject(new KernelUnavailableError(`user-mode Linux ${problem}: ${reason}`))
      }
      const timer = setTimeout(() => fail(`did not start within ${BOOT_TIMEOUT_MS} ms`), BOOT_TIMEOUT_MS).unref()
      void this.#closed.then(() => fail('ended while starting'))
      createInterface({ input: this.#child.stdio[4] as Readable }).on('line', (text) => {
        const { id, line, exit, isReady } = JSON.parse(text)
        if (isReady) resolve(clearTimeout(timer))
        else if (exit) this.#processes.get(id)?.onExit(exit)
        else this.#processes.get(id)?.onLine(line)
      })
    })
  }
}

/** Resolves to the root directory of the packages. */
async function unpack(): Promise<string> {
  const name = `user-mode-linux-${createHash('sha256').update(PACKAGES.join()).digest('hex').slice(0, 12)}`
  try {
    const dir = await cached(join(CACHE, name), async (target) => {
      await unpackPackages(target, PACKAGES, PACKAGES, AbortSignal.timeout(UNPACK_TIMEOUT_MS))
      for (const entry of readdirSync(target)) if (entry !== 'root') rmSync(join(target, entry), { recursive: true })
    })
    return join(dir, 'root')
  } catch (error) {
    throw new KernelUnavailableError(`Debian's user-mode Linux and file servers cannot be unpacked: ${(error as Error).message}`)
  }
}
