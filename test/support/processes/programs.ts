/** Runs programs as their users do: with input in environment variables, and output on stdout and stderr. */

import { spawn } from 'node:child_process'
import { afterEach } from 'vitest'

export interface Program {
  /** The lines written to stdout so far. */
  readonly lines: string[]
  readonly exited: Promise<{ code: number | null; stderr: string }>
  signal(name: NodeJS.Signals): void
}

export interface ProgramOptions {
  readonly cwd: string
  readonly env?: Readonly<Record<string, string>>
  /** Sends signals to the whole process group, as a terminal does. Default: false. */
  readonly isGroup?: boolean
}

const running = new Set<Program>()

/** Returns a function that starts programs, which are killed after each test. */
export function usePrograms(): typeof startProgram {
  afterEach(async () => {
    for (const program of running) program.signal('SIGKILL')
    await Promise.all([...running].map(({ exited }) => exited))
  })
  return startProgram
}

function startProgram(command: string, args: readonly string[], { cwd, env, isGroup = false }: ProgramOptions): Program {
  const child = spawn(command, args, { cwd, env: { ...process.env, ...env }, detached: isGroup })
  const lines: string[] = []
  let partialLine = ''
  let stderr = ''
  child.stdout.on('data', (chunk) => {
    const parts = `${partialLine}${chunk}`.split('\n')
    partialLine = parts.pop() ?? ''
    lines.push(...parts)
  })
  child.stderr.on('data', (chunk) => (stderr += chunk))
  const exited = new Promise<{ code: number | null; stderr: string }>((resolve) =>
    child.once('close', (code) => {
      running.delete(program)
      resolve({ code, stderr })
    }),
  )
  const signal = (name: NodeJS.Signals): void => {
    if (!isGroup) child.kill(name)
    else if (child.pid !== undefined) process.kill(-child.pid, name)
  }
  const program = { lines, exited, signal }
  running.add(program)
  return program
}
