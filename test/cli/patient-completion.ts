/** Completion offers no names unless it gets them within a second, which includes loading the store's client and connecting. */

/** That limit is the first timer of one second in a `__names` process. */
const PRELOAD = `import timers from 'node:timers'
  const { setTimeout } = timers
  let isLimitPending = process.argv.includes('__names')
  timers.setTimeout = (fire, delayMs, ...args) => {
    if (!isLimitPending || delayMs !== 1000) return setTimeout(fire, delayMs, ...args)
    isLimitPending = false
    return setTimeout(fire, 20000, ...args)
  }`

/** An environment in which that limit is 20 seconds, for tests of which names completion offers. */
export const PATIENT_COMPLETION = { NODE_OPTIONS: `--import data:text/javascript,${encodeURIComponent(PRELOAD)}` }
