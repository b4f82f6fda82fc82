import { describe, expect, test } from 'vitest'
import { ALL_STORES } from '../../../src/store/all-stores.js'
import { openWorkerStore, resolveStoreOptions, type WorkerStoreConfig } from '../../../src/store/factory.js'
import type { StoreOptions } from '../../../src/store/store-options.js'
import { Warnings } from '../../../src/warnings.js'
import { expectOptionError } from '../../support/option-error.js'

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
  'app_undefined:',
  'shop: # production',
]

const warnings = new Warnings()
const resolve = (options: StoreOptions) => resolveStoreOptions(ALL_STORES, options, warnings)

test.each(MISTAKES)('the prefix %j is refused on every store, and used as it is with allowUnusualNames', (prefix) => {
  for (const url of URLS) {
    const error = expectOptionError(() => resolve({ url, prefix }))
    expect([error.option, error.message]).toEqual(['prefix', expect.stringContaining('pass allowUnusualNames: true')])
    expect(resolve({ url, prefix, allowUnusualNames: true }).settings).toMatchObject({ prefix })
  }
})

test.each(['', 'shop:', '{shop}:', 'my shop:', "joe's:", '$locks:', 'caf%C3%A9:', 'nullable:', 'shop #2:'])(
  'the prefix %j is accepted',
  (prefix) => {
    expect(resolve({ url: 'redis://localhost', prefix }).settings).toMatchObject({ prefix })
  },
)

describe.each<[string, StoreOptions]>([
  ['postgres.table', { url: 'postgres://localhost/db', postgres: { table: 'locks\r' } }],
  ['mysql.table', { url: 'mysql://localhost/db', mysql: { table: 'locks_undefined' } }],
  ['mongodb.collection', { url: 'mongodb://localhost/db', mongodb: { collection: 'locks ' } }],
  ['url', { url: 'mongodb://localhost/undefined' }],
])('a damaged name in %s', (option, options) => {
  test('is refused', () => {
    expect(expectOptionError(() => resolve(options)).option).toBe(option)
  })

  test('is accepted with allowUnusualNames, also by the thread of renewInThread', async () => {
    const { provider, settings } = resolve({ ...options, allowUnusualNames: true })
    const config = { name: provider.name, ...provider.toWorkerConfig?.(settings, options) } as WorkerStoreConfig
    await openWorkerStore(ALL_STORES, config, warnings).close?.()
  })
})

test('allowUnusualNames must be a boolean, because the text "false" would allow them', () => {
  expect(expectOptionError(() => resolve({ url: 'localhost', allowUnusualNames: 'false' as never })).option).toBe('allowUnusualNames')
})

test('the error hides the password of a misplaced URL', () => {
  const { message } = expectOptionError(() => resolve({ url: 'redis://localhost', prefix: 'redis://:sesame@localhost\r' }))
  expect(message).not.toContain('sesame')
})
