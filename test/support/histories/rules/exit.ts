import type { HistoryEvent } from '../history.js'

/** Every process exits on its own with code 0, and prints nothing but the expected warnings. */
export class ExitRule {
  constructor(private readonly warnings: readonly string[]) {}

  check(event: HistoryEvent): string[] {
    if (event.kind !== 'ended') return []
    const { process, code, output } = event
    const printed = this.#unexpected(output)
    return [
      ...(code === 0 ? [] : [`process ${process} ${code === null ? 'did not exit on its own' : `exited with code ${code}`}`]),
      ...(printed === '' ? [] : [`process ${process} printed: ${printed}`]),
    ]
  }

  #unexpected(output: string): string {
    const isExpected = (line: string) =>
      // These runs have long outages, which waiters warn about, and callbacks that continue after a loss.
      ['HALOCKSMITH_UNREACHABLE', 'HALOCKSMITH_LOCK_LOST', ...this.warnings].some((code) =>
        line.includes(`[${code}] HalocksmithWarning`),
      ) ||
      // Node.js prints this hint once, after the first warning.
      /^\(Use `node --trace-warn/.test(line)
    return output
      .split('\n')
      .filter((line) => !isExpected(line))
      .join('\n')
  }
}
