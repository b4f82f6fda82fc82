// @ts-check
/** Preload that hides the boot id, as `node --permission` and systemd's `ProcSubset=pid` do. */
const fs = require('node:fs')

const { readFileSync } = fs
Object.assign(fs, {
  readFileSync: (/** @type {string} */ path, /** @type {any} */ options) =>
    readFileSync(String(path).endsWith('/boot_id') ? '/proc/hidden' : path, options),
})
require('node:module').syncBuiltinESMExports()
