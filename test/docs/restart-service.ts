/** Turns an example into a service that stays up while its server restarts. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { until } from '../support/util/until.js'

export interface Service {
  /** The project from which the code imports its packages. */
  readonly dir: string
  /** Runs once. */
  readonly setup: string
  /** Runs for each request. Calls `await interrupt()` where the server may restart. */
  readonly request: string
  /** Runs after the last request. */
  readonly teardown: string
  readonly env: Readonly<Record<string, string>>
  /** The Node.js program. Default: that of the test. */
  readonly execPath?: string
  restartServer(): Promise<void>
}

/** For each request, `resolved`, or `rejected: ` and the message. */
export type Outcomes = Record<'first' | 'afterIdleRestart' | 'interrupted' | 'last', string>

function createProgram({ setup, request, teardown }: Service): string {
  return `${setup}
    async function restartServer() {
      await new Promise((resolve) => process.once('message', resolve).send('restart'))
      // If this process was not scheduled during the restart, it has yet to read the last data of its sockets, their end, and their close.
      for (let turn = 0; turn < 5; turn++) await new Promise(setImmediate)
    }

    let shouldInterrupt = false
    let interruption
    async function interrupt() {
      if (!shouldInterrupt) return false
      // A driver may repeat the transaction.
      shouldInterrupt = false
      interruption = restartServer()
      await interruption
      return true
    }

    async function handleRequest() {
      ${request}
    }
    const getOutcome = () => handleRequest().then(() => 'resolved', (error) => 'rejected: ' + error.message)

    const first = await getOutcome()
    await restartServer()
    const afterIdleRestart = await getOutcome()
    shouldInterrupt = true
    const interrupted = await getOutcome()
    // A driver may reject as soon as the connection closes.
    await interruption
    const last = await getOutcome()
    ${teardown}
    process.send({ first, afterIdleRestart, interrupted, last })`
}

/**
 * Runs four requests in a child process. The server restarts after the first, and in the middle of the third.
 *
 * @throws Error with the process's stderr if it crashes
 */
export async function runThroughRestarts(service: Service): Promise<Outcomes> {
  const { dir, env, execPath = process.execPath } = service
  const file = join(dir, 'service.mjs')
  writeFileSync(file, createProgram(service))
  const child = fork(file, { env: { ...process.env, ...env }, execPath, execArgv: [], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] })
  onTestFinished(() => void child.kill('SIGKILL'))

  let stderr = ''
  let outcomes: Outcomes | undefined
  let restarting: Promise<unknown> | undefined
  child.stderr?.on('data', (chunk) => (stderr += chunk))
  child.on('message', (message) => {
    if (message === 'restart') {
      // If the process has crashed, the reply fails. The exit code reports that.
      restarting = service.restartServer().finally(() => child.send('restarted', () => {}))
    } else {
      outcomes = message as Outcomes
    }
  })

  const [code] = await once(child, 'close')
  await restarting
  if (code !== 0 || outcomes === undefined) throw new Error(`the service exited with code ${code}:\n${stderr}`)
  return outcomes
}

/** Restarts a database as a service manager does. Unlike after a crash, its clients may get an error before their connections close. */
export async function restartGracefully(server: { readonly pid: number | undefined; start(): Promise<void> }, signal: NodeJS.Signals) {
  process.kill(server.pid!, signal)
  await until(() => server.pid === undefined, { description: 'the server has exited', timeoutMs: 30_000 })
  await server.start()
}
