// @ts-check
/** Preloaded into a Node.js process, gives it the clocks of Bun and Deno: `hrtime` counts from its start, and the uptime is in seconds. */
const os = require('node:os')

const { uptime } = os
os.uptime = () => Math.ceil(uptime())

/** @returns {[number, number]} */
function hrtime() {
  const nowMs = performance.now()
  return [Math.floor(nowMs / 1_000), Math.floor((nowMs % 1_000) * 1_000_000)]
}
process.hrtime = Object.assign(hrtime, { bigint: process.hrtime.bigint })
