// @ts-check
/** A halocksmith 2 application whose callbacks misbehave as SCENARIO selects. Reports the resulting process-level errors and warnings. */
const halocksmith = require('halocksmith')

const { REDIS_ADDRESS: address = '', SCENARIO: scenario = '' } = process.env
const lock = halocksmith({ nodes: [address], timeout: 1, retries: 0 })
/** @type {string[]} */
const processEvents = []

process.on('uncaughtException', (error) => processEvents.push(`uncaughtException ${error.message}`))
process.on('unhandledRejection', (error) => processEvents.push(`unhandledRejection ${error}`))
process.on('warning', (warning) => processEvents.push(`warning ${warning.message}`))

// Waiting for a lock to be lost does not keep the process alive.
const keepAlive = setInterval(() => {}, 1_000)
const done = () => {
  clearInterval(keepAlive)
  process.send?.({ type: 'done', seen: processEvents })
}
/** @param {any} release */
const afterLoss = ({ signal }) =>
  new Promise((resolve) => (signal.aborted ? resolve(undefined) : signal.addEventListener('abort', resolve, { once: true })))

/** @type {Record<string, () => void>} */
const scenarios = {
  'throws with the lock'() {
    lock('k', () => {
      setTimeout(done, 20)
      throw new Error('mine')
    })
  },
  'throws without the lock'() {
    lock('k', () => {
      lock('k', () => {
        setTimeout(done, 20)
        throw new Error('mine')
      })
    })
  },
  'throws at the release'() {
    lock('k', (_error, release) => {
      release?.(() => {
        setTimeout(done, 20)
        throw new Error('mine')
      })
    })
  },
  'throws at a late release'() {
    lock('k', async (_error, release) => {
      await afterLoss(release)
      release?.(() => {
        setTimeout(done, 20)
        throw new Error('mine')
      })
    })
  },
  'releases late without a callback'() {
    lock('k', async (_error, release) => {
      await afterLoss(release)
      release?.()
      release?.()
      setTimeout(done, 20)
    })
  },
  'releases late with something that is no callback'() {
    lock('k', async (_error, release) => {
      await afterLoss(release)
      release?.(/** @type {any} */ ('later'))
      setTimeout(done, 20)
    })
  },
}

scenarios[scenario]?.()
