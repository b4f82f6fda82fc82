// @ts-check
/** Preload that emulates the clocks of Bun and Deno: `hrtime` counts from process start, and the uptime has whole seconds. */
const os = require('node:os')

const { uptime } = os
os.uptime = () => Math.ceil(uptime())

/** @returns {[number, number]} */
function hrtime() {
  const nowMs = performance.now()
  return [Math.floor(nowMs / 1_000), Math.floor((nowMs % 1_000) * 1_000_000)]
}
process.hrtime = Object.assign(hrtime, { bigint: process.hrtime.bigint })
