import { relative } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import type { Reporter, SerializedError, TestCase, TestModule, TestSuite } from 'vitest/node'

/**
 * Says at the very end, on a line alone and without colours, `N passed, N failed, N skipped`, and before it why what was skipped was, and what
 * failed, a line each. Whatever makes the run fail counts as failed, be it a file that does not load or an error that no test caught.
 */
export default class SummaryReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], unhandledErrors: readonly SerializedError[]): void {
    const tests = modules.flatMap((module) => [...module.children.allTests()])
    const inState = (state: 'passed' | 'failed' | 'skipped') => tests.filter((test) => test.result().state === state)
    const brokenSuites = modules.flatMap((module) => [module, ...module.children.allSuites()]).filter((suite) => suite.errors().length > 0)

    const skipped = inState('skipped').map((test) => `skipped: ${test.fullName} (${reason(test)})`)
    const failed = [
      ...inState('failed').map((test) => failure(`${test.module.relativeModuleId} > ${test.fullName}`, test.result().errors)),
      ...brokenSuites.map((suite) => failure(suite.type === 'module' ? suite.relativeModuleId : suite.fullName, suite.errors())),
      ...unhandledErrors.map((error) => `${failure(`outside of any test, ${whileRunning(error)}`, [error])}${origin(error)}`),
    ]
    const counts = `${inState('passed').length} passed, ${failed.length} failed, ${skipped.length} skipped`
    process.stdout.write(['', ...skipped, ...failed, counts, ''].join('\n'))
  }
}

function failure(what: string, errors: readonly SerializedError[] = []): string {
  const [message = 'no error given'] = errors.map((error) => stripVTControlCharacters(String(error.message)).split('\n')[0])
  return `failed: ${what}: ${message}`
}

/** Which test or file was running, for an error that none of them caught: its stack often names neither. */
function whileRunning({ VITEST_TEST_PATH: path, VITEST_TEST_NAME: name }: SerializedError): string {
  const file = typeof path === 'string' ? relative(process.cwd(), path) : 'an unknown file'
  return typeof name === 'string' ? `during ${file} > ${name}` : `during ${file}`
}

/** The first lines of its stack. */
function origin({ stack = '' }: SerializedError): string {
  const frames = stripVTControlCharacters(stack)
    .split('\n')
    .filter((line) => /^\s+at /.test(line))
  return frames
    .slice(0, 5)
    .map((line) => `\n  ${line.trim()}`)
    .join('')
}

/** The note given to `context.skip(note)`; a suite that is skipped as a whole says why in its name. */
function reason(test: TestCase): string {
  const result = test.result()
  return (result.state === 'skipped' && result.note) || (skippedSuite(test.parent) ? 'with its suite' : 'no reason given')
}

function skippedSuite(parent: TestSuite | TestModule): boolean {
  if (parent.type === 'module') return false
  return parent.options.mode === 'skip' || skippedSuite(parent.parent)
}
