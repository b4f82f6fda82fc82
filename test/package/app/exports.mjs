// Checks that `require` and `import` give the same exports, and that `require('halocksmith')` is the factory itself.

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)
const { name, exports } = require('halocksmith/package.json')
// NestJS and OpenTelemetry are not installed here. Each is required by only one entry point.
const MISSING_PEERS = { './nestjs': /'@nestjs\/common'/, './opentelemetry': /'@opentelemetry\/api'/ }
const entries = Object.keys(exports).filter((entry) => entry !== './package.json' && !(entry in MISSING_PEERS))
for (const [entry, message] of Object.entries(MISSING_PEERS)) {
  assert.throws(() => require(entry.replace('.', name)), { code: 'MODULE_NOT_FOUND', message })
}
assert.ok(entries.length >= 4)

for (const entry of entries) {
  const specifier = entry.replace('.', name)
  const required = require(specifier)
  const { default: factory, ...named } = await import(specifier)
  if (['.', './lockfile'].includes(entry)) assert.equal(typeof required, 'function')
  if (['.', './lockfile'].includes(entry)) assert.equal(factory, required)
  assert.deepEqual(Object.keys(named).sort(), Object.keys(required).sort())
  for (const [key, value] of Object.entries(named)) assert.equal(value, required[key], `${specifier}: ${key}`)
}
console.log('done')
