// Raises the short time limits of the built package for a reply of the store to 20 seconds. See PATIENT_REPLIES in cli.ts.
const Module = require('node:module')
const { join } = require('node:path')

const DIST = join(__dirname, '../../../dist')
/** The constants of each file. The bundler adds a suffix such as `$1` to a name that occurs twice. */
const LIMITS = {
  [join(DIST, 'chunks/core.js')]: [/(const FIRST_REPLY_GRACE_MS =) 250;/, /(const LOOKUP_TIMEOUT_MS(?:\$\d+)? =) 100;/],
}

const { _compile } = Module.prototype
Module.prototype._compile = function (source, path, ...rest) {
  let patientSource = source
  for (const limit of LIMITS[path] ?? []) {
    if (!limit.test(source)) throw new Error(`${path} does not match ${limit}. Update ${__filename}`)
    patientSource = patientSource.replace(limit, '$1 20000;')
  }
  return _compile.call(this, patientSource, path, ...rest)
}
