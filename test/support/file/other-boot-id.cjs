// @ts-check
/** Preload that gives the process a different boot id, as LXC does. */
const fs = require('node:fs')

const { readFileSync } = fs
Object.assign(fs, {
  readFileSync: (/** @type {string} */ path, /** @type {any} */ options) =>
    String(path).endsWith('/boot_id') ? '00000000-0000-4000-8000-000000000000\n' : readFileSync(path, options),
})
require('node:module').syncBuiltinESMExports()
