import { expect, test } from 'vitest'
import { mayBeSecret } from '../../../../src/cli/args/store-options.js'

test.each([
  'postgres://app:sesame@db/app',
  'postgres://db/app?sslpassword=sesame',
  'mysql://db/app;pwd=sesame',
  'mysql://db/app?ssl={"passphrase":"sesame"}',
  'mongodb://db/app?authMechanismProperties=AWS_SESSION_TOKEN:sesame',
])('the process title hides %s', (argument) => {
  expect(mayBeSecret(argument)).toBe(true)
})

test.each(['postgres://db/app?sslmode=require', 'mysql://db/app?ssl=true', 'PWD=.'])('the process title keeps %s', (argument) => {
  expect(mayBeSecret(argument)).toBe(false)
})
