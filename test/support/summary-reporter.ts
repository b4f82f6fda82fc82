import { relative } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import type { Reporter, SerializedError, TestCase, TestModule } from 'vitest/node'
import { mustRunAllTests } from './environment.js'

/** The prefix of the note of a test that is skipped by design, and not because something is missing. */
const NOT_APPLICABLE = 'not applicable: '

/**
 * Ends the output with the tests that could not run and why, the failures, and the line `N passed, N failed, N skipped`. Whatever makes the
 * run fail counts as failed, including a file that does not load and an unhandled error.
 *
 * In CI on Linux, a test that could not run is a failure too: a missing server, browser or driver must not pass unnoticed.
 */
export default class SummaryReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], unhandledErrors: readonly SerializedError[]): void {
    const tests = modules.flatMap((module) => [...module.children.allTests()])
    const inState = (state: 'passed' | 'failed' | 'skipped') => tests.filter((test) => test.result().state === state)
    const brokenSuites = modules.flatMap((module) => [module, ...module.children.allSuites()]).filter((suite) => suite.errors().length > 0)

    const skipped = inState('skipped')
    const notRun = notRunLines(skipped)
    const failed = [
      ...inState('failed').map((test) => formatFailure(`${test.module.relativeModuleId} > ${test.fullName}`, test.result().errors)),
      ...brokenSuites.map((suite) => formatFailure(suite.type === 'module' ? suite.relativeModuleId : suite.fullName, suite.errors())),
      ...unhandledErrors.map((error) => `${formatFailure(`outside of any test, ${whileRunning(error)}`, [error])}${formatStack(error)}`),
      ...(mustRunAllTests() && notRun.length > 0 ? ['failed: in CI, all tests must run'] : []),
    ]
    if (failed.length > 0) process.exitCode = 1
    const counts = `${inState('passed').length} passed, ${failed.length} failed, ${skipped.length} skipped`
    process.stdout.write(['', ...notRun, ...failed, counts, ''].join('\n'))
  }
}

/** One line for each reason given to `context.skip(note)`. A test without a note was filtered out, or is for another platform. */
function notRunLines(skipped: readonly TestCase[]): string[] {
  const counts = new Map<string, number>()
  for (const test of skipped) {
    const result = test.result()
    const note = result.state === 'skipped' ? result.note : undefined
    if (note && !note.startsWith(NOT_APPLICABLE)) counts.set(note, (counts.get(note) ?? 0) + 1)
  }
  return [...counts].map(([note, count]) => `Not run: ${count} ${count === 1 ? 'test' : 'tests'}: ${note}`)
}

function formatFailure(subject: string, errors: readonly SerializedError[] = []): string {
  const [message = 'no error given'] = errors.map((error) => stripVTControlCharacters(String(error.message)).split('\n')[0])
  return `failed: ${subject}: ${message}`
}

/** Names the test or file that was running when an unhandled error occurred, because the stack trace often names neither. */
function whileRunning({ VITEST_TEST_PATH: path, VITEST_TEST_NAME: name }: SerializedError): string {
  const file = typeof path === 'string' ? relative(process.cwd(), path) : 'an unknown file'
  return typeof name === 'string' ? `during ${file} > ${name}` : `during ${file}`
}

/** Returns the first frames of an error's stack trace. */
function formatStack({ stack = '' }: SerializedError): string {
  const frames = stripVTControlCharacters(stack)
    .split('\n')
    .filter((line) => /^\s+at /.test(line))
  return frames
    .slice(0, 5)
    .map((line) => `\n  ${line.trim()}`)
    .join('')
}
