import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { getGuideBlock } from '../support/guides.js'
import type { ProgramOptions, usePrograms } from '../support/processes/programs.js'

const cli = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

/** Runs a line of a page in a shell, and resolves to its output. */
export type Shell = (command: string) => Promise<string[]>

/** Creates a shell in which `npx halocksmith` is the built command, and every line must succeed. */
export function createShell(startProgram: ReturnType<typeof usePrograms>, options: ProgramOptions): Shell {
  return async (command) => {
    const { exited, lines } = startProgram('sh', ['-c', command.replace('npx halocksmith', `node "${cli}"`)], options)
    expect(await exited, command).toMatchObject({ code: 0 })
    return lines
  }
}

/** Masks what differs between runs: processes, times of day, durations, tokens and the widths of columns. */
function normalize(line: string): string {
  return line
    .replace(/([A-Z][a-z]{2} \d\d )?\d\d:\d\d:\d\d/g, '<time>') // A time on another day has its date.
    .replace(/(?<= )[\w.-]+:\d+(?= )/g, '<process>')
    .replace(/(?<= )\d[\d.]*(ms|s|m|h)( \d+[sm])?\b/g, '<duration>')
    .replace(/\d{16}/g, '<token>')
    .replace(/ +/g, ' ')
}

/** Runs the command of the `console` block under a heading of `docs/<page>.md`, and expects the output that the block shows. */
export async function expectTranscript(run: Shell, page: string, heading: string): Promise<void> {
  const [command = '', ...output] = getGuideBlock(page, heading, 'console').trimEnd().split('\n')
  expect((await run(command.slice('$ '.length))).map(normalize)).toEqual(output.map(normalize))
}
