import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { scriptFor } from '../../../../src/store/redis/script.js'
import { batch } from '../../../../src/store/redis/scripts.generated.js'

const SETTINGS = { inboxPrefix: 'p:inbox:', claimWindowMs: 5_000, waiterLifeMs: 10_000, oldPrefix: undefined, protocol: 'queue' } as const
const NAMES = 'INBOX, CLAIM_WINDOW, WAITER_TTL, V2_PREFIX, V2_POLL_MS, VOTER'

test('prepends the store settings to the script', () => {
  const { source } = scriptFor(SETTINGS)
  expect(source).toBe(`local ${NAMES} = 'p:inbox:', 5000, 10000, false, false, false\n${batch}`)
  const setnxScript = scriptFor({ ...SETTINGS, oldPrefix: 'p:', protocol: 'setnx' })
  expect(setnxScript.source).toBe(`local ${NAMES} = 'p:inbox:', 5000, 10000, 'p:', 1000, false\n${batch}`)
})

test('computes the SHA-1 that servers use, which is equal for equal settings', () => {
  const { source, sha1 } = scriptFor(SETTINGS)
  expect(sha1).toBe(createHash('sha1').update(source).digest('hex'))
  expect(scriptFor({ ...SETTINGS }).sha1).toBe(sha1)
  const others = [{ inboxPrefix: 'q:inbox:' }, { claimWindowMs: 300 }, { waiterLifeMs: 400 }, { oldPrefix: 'p:' }, { voterKey: 'p:' }].map(
    (other) => scriptFor({ ...SETTINGS, ...other }).sha1,
  )
  expect(new Set([sha1, ...others]).size).toBe(6)
})

test.each([
  ["'", "'\\039'"],
  ['\\', "'\\092'"],
  ['\n\0', "'\\010\\000'"],
  ['é1', "'\\195\\1691'"],
  ["', 1, 2 os.exit() --", "'\\039\\044\\0321\\044\\0322\\032os.exit\\040\\041\\032--'"],
])('escapes the prefix as a Lua string literal: %j', (inboxPrefix, literal) => {
  const [line] = scriptFor({ ...SETTINGS, inboxPrefix }).source.split('\n', 1)
  expect(line).toBe(`local ${NAMES} = ${literal}, 5000, 10000, false, false, false`)
})
