// @ts-check
/**
 * `npm run demo`: several workers increment a counter in a file, first without a lock and then with one. One worker is killed while it
 * holds the lock. Exits with 0 if all checks pass, 1 on failure, and 130 after Ctrl-C.
 */
import { constants } from 'node:os'
import { setTimeout as delay } from 'node:timers/promises'
import { runDemo } from './run-demo.mjs'
import { Screen } from './screen.mjs'
import { readSettings } from './settings.mjs'

/** A second signal within this time is a duplicate: npm forwards the signal that the terminal already sent to the process group. */
const DUPLICATE_SIGNAL_MS = 500
/** How long a signal may arrive after the errors that it causes. */
const SIGNAL_DELAY_MS = 50

const screen = new Screen(process.stdout, process.env)
/**
 * Cleanup steps, run in reverse order before exit.
 *
 * @type {(() => Promise<unknown>)[]}
 */
const cleanups = []

const exitCode = await Promise.race([main(), waitForInterrupt()])
const isClean = await cleanUp()
process.exit(isClean ? exitCode : 1)

/** @returns {Promise<number>} the exit code */
async function main() {
  try {
    const settings = readSettings(process.argv.slice(2), process.env)
    return (await runDemo(settings, screen, cleanups)) ? 0 : 1
  } catch (error) {
    // Ctrl-C reaches all processes, so an error that it causes may arrive before the signal. Wait, so that such an error is not printed.
    await delay(SIGNAL_DELAY_MS)
    screen.persistStatus()
    screen.print(`The demo failed: ${/** @type {Error} */ (error).message}`, 'red')
    return 1
  }
}

/** @returns {Promise<number>} the exit code, once the demo is interrupted; a second signal exits immediately */
function waitForInterrupt() {
  return new Promise((resolve) => {
    let firstSignalAtMs = Number.POSITIVE_INFINITY
    for (const signal of /** @type {const} */ (['SIGINT', 'SIGTERM', 'SIGHUP'])) {
      const code = 128 + constants.signals[signal]
      process.on(signal, () => {
        if (performance.now() > firstSignalAtMs + DUPLICATE_SIGNAL_MS) process.exit(code)
        if (firstSignalAtMs < Number.POSITIVE_INFINITY) return
        firstSignalAtMs = performance.now()
        screen.persistStatus()
        screen.print('Interrupted, cleaning up.')
        screen.end()
        resolve(code)
      })
    }
    // The reader closed the pipe, as in `npm run demo | head`.
    process.stdout.on('error', () => {
      screen.end()
      resolve(128 + constants.signals.SIGPIPE)
    })
  })
}

/** @returns {Promise<boolean>} whether all cleanup steps succeeded */
async function cleanUp() {
  let isClean = true
  for (let cleanup = cleanups.pop(); cleanup !== undefined; cleanup = cleanups.pop()) {
    try {
      await cleanup()
    } catch (error) {
      isClean = false
      console.error(`Cleanup failed: ${/** @type {Error} */ (error).message}`)
    }
  }
  return isClean
}
