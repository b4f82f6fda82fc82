import { expect, test } from 'vitest'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { resolveStoreOptions } from '../../../src/store/factory.js'
import type { StoreOptions } from '../../../src/store/store-options.js'
import { type LockWarning, Warnings } from '../../../src/warnings.js'

const URLS = ['redis://localhost', 'file:/locks', 'postgres://localhost/db', 'mysql://localhost/db', 'mongodb://localhost/db']
const MISTAKES = [
  'shop:\r',
  'shop\r:',
  ' shop:',
  'shop: ',
  '"shop:"',
  "'shop':",
  '\ufeffshop:',
  '$APP:',
  `\${app}:`,
  '%APP%:',
  'undefined:',
  'app:undefined:',
]

function resolve(options: StoreOptions): { settings: unknown; warnings: LockWarning[] } {
  const warnings: LockWarning[] = []
  const { settings } = resolveStoreOptions(ALL_STORES, options, new Warnings((warning) => warnings.push(warning)))
  return { settings, warnings }
}

test.each(MISTAKES)('the prefix %j causes a warning on every store, and is used as it is', (prefix) => {
  for (const url of URLS) {
    const warnings = [{ code: 'NAMESPACE', message: expect.stringContaining('The prefix "') }]
    expect(resolve({ url, prefix })).toMatchObject({ settings: { prefix }, warnings })
  }
})

test.each(['', 'shop:', '{shop}:', 'my shop:', "joe's:", '$locks:', 'caf%C3%A9:', 'nullable:'])(
  'the prefix %j causes no warning',
  (prefix) => {
    expect(resolve({ url: 'redis://localhost', prefix }).warnings).toEqual([])
  },
)

test.each<[string, StoreOptions]>([
  ['table "locks\\r"', { url: 'postgres://localhost/db', postgres: { table: 'locks\r' } }],
  ['collection "locks "', { url: 'mongodb://localhost/db', mongodb: { collection: 'locks ' } }],
  ['database "undefined"', { url: 'mongodb://localhost/undefined' }],
])('the %s causes a warning', (subject, options) => {
  expect(resolve(options).warnings).toEqual([{ code: 'NAMESPACE', message: expect.stringContaining(subject) }])
})

test('a carriage return inside the path of a directory causes a warning', () => {
  expect(resolve({ url: 'file:/srv/shop\r/locks' }).warnings).toMatchObject([{ code: 'DIRECTORY_NAME' }])
})

test('the warning hides the password of a misplaced URL', () => {
  const { warnings } = resolve({ url: 'redis://localhost', prefix: 'redis://:sesame@localhost\r' })
  expect(warnings).toEqual([{ code: 'NAMESPACE', message: expect.not.stringContaining('sesame') }])
})
